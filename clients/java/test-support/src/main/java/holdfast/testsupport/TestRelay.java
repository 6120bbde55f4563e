package holdfast.testsupport;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** A fixed address for a loopback server that a test stops, or cuts off from some clients. */
public final class TestRelay implements AutoCloseable {
  private final ServerSocket listener;
  private final List<Socket> sockets = new ArrayList<>();
  private final AtomicInteger connections = new AtomicInteger();
  private final Set<Socket> silent = ConcurrentHashMap.newKeySet();
  private int port;

  private interface Task {
    void run() throws IOException;
  }

  /** Starts to relay connections to a {@code host:port} on the loopback interface. */
  public TestRelay(String target) throws IOException {
    listener = new ServerSocket(0, 500, InetAddress.getLoopbackAddress());
    forwardTo(target);
    start(this::accept);
  }

  /** Returns the relay's {@code host:port}. */
  public String address() {
    return "127.0.0.1:" + listener.getLocalPort();
  }

  /** Returns how many connections have been made to the relay. */
  public int connections() {
    return connections.get();
  }

  /** Sends new connections to this address. */
  public synchronized void forwardTo(String target) {
    port = Integer.parseInt(target.substring(target.lastIndexOf(':') + 1));
  }

  /** Drops what the open connections send, as a firewall does that has forgotten them. */
  public synchronized void silence() {
    silent.addAll(sockets);
  }

  /** Closes all connections, and each new one until {@link #forwardTo} is called. */
  public synchronized void cut() {
    port = 0;
    try {
      for (Socket socket : sockets) {
        socket.close();
      }
      sockets.clear();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Override
  public void close() throws IOException {
    listener.close();
    cut();
  }

  private void accept() throws IOException {
    while (true) {
      Socket client = listener.accept();
      connections.incrementAndGet();
      start(() -> serve(client));
    }
  }

  private synchronized int admit(Socket client) throws IOException {
    if (port == 0) {
      throw new IOException("the relay is cut");
    }
    sockets.add(client);
    return port;
  }

  private void serve(Socket client) throws IOException {
    try (client;
        Socket server = new Socket(listener.getInetAddress(), admit(client))) {
      client.setTcpNoDelay(true);
      server.setTcpNoDelay(true);
      start(
          () -> {
            try (client) {
              server.getInputStream().transferTo(client.getOutputStream());
            }
          });
      byte[] data = new byte[8192];
      InputStream input = client.getInputStream();
      for (int count = input.read(data); count >= 0; count = input.read(data)) {
        if (!silent.contains(client)) {
          server.getOutputStream().write(data, 0, count);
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
