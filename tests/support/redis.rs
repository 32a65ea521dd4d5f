//! A small Redis client that shows the bytes of each reply.

use std::net::SocketAddr;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::wait::DEADLINE;

/// A connection to the port for Redis clients.
pub struct RedisClient {
    stream: BufReader<TcpStream>,
}

impl RedisClient {
    pub async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await;
        Self {
            stream: BufReader::new(stream.expect("the node listens")),
        }
    }

    /// Sends bytes as they are.
    pub async fn send(&mut self, bytes: &[u8]) {
        let sent = self.stream.write_all(bytes).await;
        sent.expect("the node reads the connection");
    }

    /// Sends a line of words, and returns the bytes of the reply, each as one character.
    pub async fn request(&mut self, command: &str) -> String {
        self.send(format!("{command}\r\n").as_bytes()).await;
        self.read_reply().await
    }

    /// Returns the next answer.
    pub async fn read_reply(&mut self) -> String {
        let reply = timeout(DEADLINE, self.read());
        reply.await.expect("the node answers in time")
    }

    async fn read(&mut self) -> String {
        let mut text = String::new();
        let mut missing = 1;
        while missing > 0 {
            missing -= 1;
            let mut line = String::new();
            let read = self.stream.read_line(&mut line).await;
            assert!(
                read.expect("the reply is a text") > 0,
                "closed after {text:?}"
            );
            let count = line[1..].trim_end().parse().unwrap_or(0);
            text += &line;
            match &line[..1] {
                "$" | "=" if !line.starts_with("$-1") => {
                    let mut bytes = vec![0; count + 2];
                    let read = self.stream.read_exact(&mut bytes).await;
                    read.expect("the reply is complete");
                    text.extend(bytes.into_iter().map(char::from));
                }
                "*" | ">" | "~" => missing += count,
                "%" => missing += count * 2,
                _ => {}
            }
        }
        text
    }

    /// Waits until the node closes the connection, and returns what it sent before.
    pub async fn closed(&mut self) -> String {
        let mut rest = Vec::new();
        let read = timeout(DEADLINE, self.stream.read_to_end(&mut rest));
        let read = read.await.expect("the node closes the connection in time");
        read.expect("the reply arrives before the end");
        rest.into_iter().map(char::from).collect()
    }
}
