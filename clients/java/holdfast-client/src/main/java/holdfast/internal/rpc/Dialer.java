package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import holdfast.internal.config.Credentials;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/** Opens connections, and closes all that are left when the client is closed. */
final class Dialer {
  // An advertised address that drops packets must cost little.
  private static final long DOUBTFUL_TIMEOUT = 300 * Clock.MILLISECOND;

  private final Resolver resolver;
  private final Set<WatchedSocket> open = ConcurrentHashMap.newKeySet();
  private volatile boolean closed;

  Dialer(Resolver resolver) {
    this.resolver = resolver;
  }

  /** Connects to the route's IP address, or to the first of its name's addresses that accepts. */
  HttpConnection connect(Route route, Credentials credentials, long timeout) throws IOException {
    InetAddress pinned = route.ip;
    List<InetAddress> ips =
        pinned != null ? List.of(pinned) : resolver.resolve(route.address, timeout);
    long share = route.doubtful ? DOUBTFUL_TIMEOUT : Math.max(timeout / ips.size(), timeout / 3);
    for (int i = 0; ; i++) {
      WatchedSocket socket = new WatchedSocket(open, Watch.limit(timeout));
      HttpConnection connection = null;
      try {
        if (closed) {
          throw new SocketException("the client is closed");
        }
        socket.setTcpNoDelay(true);
        socket.connect(
            new InetSocketAddress(ips.get(i), route.address.port()),
            (int) (share / Clock.MILLISECOND));
        route.ip = ips.get(i);
        Socket top = secure(socket, route.address, credentials);
        connection = new HttpConnection(route, credentials, socket, top);
        return connection;
      } catch (IOException e) {
        resolver.demote(route.address, ips.get(i));
        if (socket.isConnected() || i + 1 == ips.size()) {
          throw e;
        }
      } finally {
        if (connection == null) {
          socket.close();
        }
      }
    }
  }

  boolean isClosed() {
    return closed;
  }

  void close() {
    closed = true;
    for (WatchedSocket socket : open) {
      socket.close();
    }
  }

  private static Socket secure(Socket socket, Address address, Credentials credentials)
      throws IOException {
    SSLSocketFactory factory = credentials.tls();
    if (factory == null) {
      return socket;
    }
    SSLSocket tls = (SSLSocket) factory.createSocket(socket, address.host(), address.port(), true);
    SSLParameters parameters = tls.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    parameters.setApplicationProtocols(new String[] {"http/1.1"});
    tls.setSSLParameters(parameters);
    tls.startHandshake();
    return tls;
  }
}
