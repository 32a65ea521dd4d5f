//! The HTTP server of a node that is not full.

use std::{net::SocketAddr, sync::Arc};

use grapevine_carddav::CardDav;
use grapevine_contacts::{Contacts, SortLocale};
use grapevine_http::{HttpState, serve};
use grapevine_lease::{Leases, Leasing};
use tokio::{net::TcpSocket, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// As in a full node. With the default, the kernel resets some connections of a burst.
const BACKLOG: u32 = 4_096;

pub(super) struct HttpServer {
    pub(super) address: SocketAddr,
    pub(super) stop: Option<DropGuard>,
    pub(super) served: JoinHandle<()>,
    _imports: tempfile::TempDir,
}

impl HttpServer {
    pub(super) fn start(state: HttpState, merges_cards: bool, leasing: Option<Leasing>) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket
            .bind(([127, 0, 0, 1], 0).into())
            .expect("a free port");
        let listener = socket.listen(BACKLOG).expect("the socket is bound");
        let address = listener.local_addr().expect("a bound listener");
        let stop = CancellationToken::new();
        let imports = tempfile::tempdir().expect("a temporary directory can be made");
        let contacts = Contacts::new(
            Arc::clone(&state.service),
            SortLocale::default(),
            imports.path(),
        );
        let cards = CardDav::new(Arc::clone(&state.service), merges_cards);
        let leases = leasing.map(|leasing| Arc::new(Leases::new(state.service.clone(), leasing)));
        let mut routes = Vec::from_iter(leases.map(grapevine_lease::http::routes));
        routes.extend([
            grapevine_contacts::http::routes(Arc::new(contacts)),
            grapevine_carddav::http::routes(Arc::new(cards)),
            grapevine_web::http::routes(),
        ]);
        let served = tokio::spawn(serve(listener, state, routes, stop.clone()));
        Self {
            address,
            stop: Some(stop.drop_guard()),
            served,
            _imports: imports,
        }
    }
}
