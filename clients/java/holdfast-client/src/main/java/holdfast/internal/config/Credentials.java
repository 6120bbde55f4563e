package holdfast.internal.config;

import javax.net.ssl.SSLSocketFactory;
import org.jspecify.annotations.Nullable;

/** One version of a client's credentials. Versions are compared by identity. */
public final class Credentials {
  final CredentialFiles.Contents contents;
  private final String token;
  private final @Nullable SSLSocketFactory tls;

  Credentials(CredentialFiles.Contents contents, String token, @Nullable SSLSocketFactory tls) {
    this.contents = contents;
    this.token = token;
    this.tls = tls;
  }

  /** Returns the bearer token, or "". */
  public String token() {
    return token;
  }

  /** Returns the factory of TLS sockets, or null for plain HTTP. */
  public @Nullable SSLSocketFactory tls() {
    return tls;
  }
}
