import java.net.URI;
import java.net.http.*;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.*;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;

/** Java's HttpClient. See main.ts. */
class Client {
  public static void main(String[] args) throws Exception {
    var client = HttpClient.newBuilder().sslContext(trusting(Path.of(args[1]))).build();
    var body = Files.readAllBytes(Path.of(args[2]));
    // Requests share a connection only when it is open.
    run(client, args[0], "download", body);
    var threads = Executors.newCachedThreadPool();
    // First each kind alone, because the frames of other requests can wake an upload that hangs.
    Callable<String> upload = () -> run(client, args[0], "upload", body);
    threads.invokeAll(Collections.nCopies(4, upload));
    run(client, args[0], "refuse", body);
    var calls = new ArrayList<Callable<String>>();
    for (int i = 0; i < 4; i++) {
      for (var action : List.of("upload", "download", "cancel", "refuse", "forbid")) {
        calls.add(() -> run(client, args[0], action, body));
      }
    }
    var results = threads.invokeAll(calls);
    threads.shutdownNow();
    for (var result : results) System.out.println(result.get());
  }

  static String run(HttpClient client, String url, String action, byte[] body) throws Exception {
    var request = HttpRequest.newBuilder(URI.create(url + action));
    if (action.equals("cancel")) {
      try (var stream = client.send(request.build(), BodyHandlers.ofInputStream()).body()) {
        stream.read();
      }
      return action;
    }
    var isDownload = action.equals("download");
    if (!isDownload) request.POST(HttpRequest.BodyPublishers.ofByteArray(body));
    var response = client.send(request.build(), BodyHandlers.ofByteArray());
    return action + " " + response.statusCode() + (isDownload ? " " + response.body().length : "");
  }

  static SSLContext trusting(Path authority) throws Exception {
    var store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    var certificates = CertificateFactory.getInstance("X.509");
    store.setCertificateEntry("ca", certificates.generateCertificate(Files.newInputStream(authority)));
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    var context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    return context;
  }
}
