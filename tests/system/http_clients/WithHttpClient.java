import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;

/** Sends one request with Java's HttpClient: METHOD URL JSON. */
public class WithHttpClient {
    public static void main(String[] args) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(args[1]));
        if (args[2].isEmpty()) {
            request.method(args[0], BodyPublishers.noBody());
        } else {
            request.method(args[0], BodyPublishers.ofString(args[2])).header("Content-Type", "application/json");
        }
        var response = HttpClient.newHttpClient().send(request.build(), BodyHandlers.ofLines());
        response.body().forEach(System.out::println);
        System.exit(response.statusCode() < 300 ? 0 : 1);
    }
}
