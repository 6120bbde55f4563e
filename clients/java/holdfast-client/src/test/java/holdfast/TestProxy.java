package holdfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;

/** A TCP proxy that treats the upgrade as various HTTP proxies do. */
final class TestProxy implements AutoCloseable {
  enum Upgrade {
    PASSES,
    REFUSES,
    CLOSES,
    HANGS
  }

  final AtomicInteger upgrades = new AtomicInteger();
  private final ServerSocket listener = new ServerSocket(0, 500, InetAddress.getLoopbackAddress());
  private final Queue<Socket> sockets = new ConcurrentLinkedQueue<>();
  private final Upgrade upgrade;
  private volatile String target;

  private interface Task {
    void run() throws IOException;
  }

  TestProxy(String target, Upgrade upgrade) throws IOException {
    this.target = target;
    this.upgrade = upgrade;
    start(this::accept);
  }

  String address() {
    return "127.0.0.1:" + listener.getLocalPort();
  }

  /** Breaks all connections, and sends new ones to this address. */
  void switchTo(String address) throws IOException {
    target = address;
    for (Socket socket = sockets.poll(); socket != null; socket = sockets.poll()) {
      socket.close();
    }
  }

  @Override
  public void close() throws IOException {
    listener.close();
    switchTo(target);
  }

  private void accept() throws IOException {
    while (true) {
      Socket client = listener.accept();
      sockets.add(client);
      start(() -> serve(client));
    }
  }

  private void serve(Socket client) throws IOException {
    int port = Integer.parseInt(target.substring(target.indexOf(':') + 1));
    try (client;
        Socket server = new Socket(listener.getInetAddress(), port)) {
      client.setTcpNoDelay(true);
      server.setTcpNoDelay(true);
      start(
          () -> {
            try (client) {
              server.getInputStream().transferTo(client.getOutputStream());
            }
          });
      InputStream requests = client.getInputStream();
      byte[] buffer = new byte[16 << 10];
      for (int count = requests.read(buffer); count > 0; count = requests.read(buffer)) {
        boolean isUpgrade = new String(buffer, 0, count, ISO_8859_1).startsWith("GET /v1/frames");
        upgrades.addAndGet(isUpgrade ? 1 : 0);
        if (!isUpgrade || upgrade == Upgrade.PASSES) {
          server.getOutputStream().write(buffer, 0, count);
        } else if (upgrade == Upgrade.REFUSES) {
          String refusal =
              "HTTP/1.1 403 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n";
          client.getOutputStream().write(refusal.getBytes(ISO_8859_1));
        } else if (upgrade == Upgrade.CLOSES) {
          return;
        }
      }
    }
  }

  private static void start(Task task) {
    Thread thread =
        new Thread(
            () -> {
              try {
                task.run();
              } catch (IOException e) {
                // One side has closed its connection.
              }
            });
    thread.setDaemon(true);
    thread.start();
  }
}
