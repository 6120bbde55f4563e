package holdfast.internal.rpc;

import holdfast.internal.Clock;
import holdfast.internal.config.Address;
import holdfast.internal.config.Credentials;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/** Opens connections, and closes all that are left when the client is closed. */
final class Dialer {
  private final Set<WatchedSocket> open = ConcurrentHashMap.newKeySet();
  private volatile boolean closed;

  WatchedSocket newSocket(long timeout) {
    return new WatchedSocket(open, Watch.limit(timeout));
  }

  /** Connects a new socket. After a failure, the caller closes it. */
  HttpConnection connect(
      WatchedSocket socket, Route route, Endpoint endpoint, Credentials credentials, long timeout)
      throws IOException {
    if (closed) {
      throw new SocketException("the client is closed");
    }
    socket.setTcpNoDelay(true);
    socket.connect(
        new InetSocketAddress(endpoint.ip(), route.address.port()),
        (int) (timeout / Clock.MILLISECOND));
    Socket top = secure(socket, route.address, credentials);
    return new HttpConnection(route, endpoint, credentials, socket, top);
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
