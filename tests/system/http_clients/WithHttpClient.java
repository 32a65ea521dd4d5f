import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Scanner;

/** Sends requests with Java's HttpClient. test_default_settings.py describes the input and the output. */
public class WithHttpClient {
    public static void main(String[] args) throws Exception {
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            var words = input.nextLine().split("\t", -1);
            System.out.println(send(words[0], words[1], words[2]));
        }
    }

    static String send(String method, String url, String body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url));
        if (body.isEmpty()) {
            request.method(method, BodyPublishers.noBody());
        } else {
            request.method(method, BodyPublishers.ofString(body)).header("Content-Type", "application/json");
        }
        // A client asks for HTTP/2 when it opens a connection, so each request gets a new client.
        var response = HttpClient.newHttpClient().send(request.build(), BodyHandlers.ofLines());
        if (response.statusCode() >= 300) {
            throw new IllegalStateException(response.toString());
        }
        return response.body().filter(line -> line.contains("{")).findFirst().orElse("");
    }
}
