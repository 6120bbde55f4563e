package holdfast.internal.config;

import holdfast.InvalidException;
import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** Where a client's token and TLS settings come from. */
public final class CredentialFiles {
  // Errors show such a path of a TLS file even if it does not exist.
  private static final Pattern FILE_NAME = Pattern.compile("[^@=\\n]*\\.[A-Za-z]{2,4}");

  private final @Nullable SettingFile token;
  private final @Nullable SSLContext context;
  private final @Nullable SettingFile ca;
  private final @Nullable SettingFile cert;
  private final @Nullable SettingFile key;
  private final boolean tls;

  /** The text of each file, or "" if it is not set. */
  record Contents(String token, String ca, String cert, String key) {
    @Override
    public String toString() {
      return "credentials";
    }
  }

  CredentialFiles(
      Input input, @Nullable Path tokenFile, @Nullable SSLContext context, boolean https) {
    SettingFile ownToken =
        tokenFile != null
            ? SettingFile.ofSecret("authTokenFile", tokenFile)
            : secretVariable(input, "HOLDFAST_AUTH_TOKEN_FILE");
    token = ownToken != null ? ownToken : secretVariable(input, "HOLDFAST_OPERATOR_TOKEN_FILE");
    this.context = context;
    boolean system = Input.clean(input.get("HOLDFAST_CA")).equals("system");
    ca = context != null || system ? null : variable(input, "HOLDFAST_CA");
    cert = context != null ? null : variable(input, "HOLDFAST_CERT");
    key = context != null ? null : variable(input, "HOLDFAST_KEY");
    tls = context != null || system || ca != null || https;
    if ((cert == null) != (key == null)) {
      throw new InvalidException("HOLDFAST_CERT and HOLDFAST_KEY must be set together");
    }
    if (cert != null && !tls) {
      throw new InvalidException(
          "HOLDFAST_CERT and HOLDFAST_KEY require HOLDFAST_CA: set it to the CA file that signed"
              + " the server's certificate, or to \"system\"");
    }
  }

  boolean usesTls() {
    return tls;
  }

  /** Returns whether calls to the address keep the token off the network in plain text. */
  public boolean protectsToken(Address address) {
    return token == null || tls || address.isLoopback();
  }

  Contents read() {
    return new Contents(read(token), read(ca), read(cert), read(key));
  }

  Credentials parse(Contents contents) {
    return new Credentials(
        contents,
        token == null ? "" : parseToken(contents.token()),
        tls ? sockets(contents) : null);
  }

  private static @Nullable SettingFile variable(Input input, String name) {
    if (FILE_NAME.matcher(Input.clean(input.get(name))).matches()) {
      return new SettingFile(name, input.path(name));
    }
    return secretVariable(input, name);
  }

  private static @Nullable SettingFile secretVariable(Input input, String name) {
    return input.get(name).isEmpty() ? null : SettingFile.ofSecret(name, input.secretPath(name));
  }

  private static String read(@Nullable SettingFile file) {
    return file == null ? "" : file.read();
  }

  /** Returns the only token of a file. Errors never show it. */
  private String parseToken(String text) {
    List<String> lines =
        text.lines()
            .map(Input::trim)
            .filter(line -> !line.isEmpty() && !line.startsWith("#"))
            .toList();
    if (lines.size() > 1) {
      throw new InvalidException(token + " contains several tokens: want only your own");
    }
    // An env file's quotes may enclose the line, or only its token.
    String line = lines.isEmpty() ? "" : Input.clean(lines.get(0));
    String value = Input.clean(line.substring(line.indexOf(':') + 1));
    if (value.isEmpty()) {
      throw new InvalidException(token + " contains no token: want a line TOKEN or NAME:TOKEN");
    }
    if (!value.matches("[!-~]+")) {
      throw new InvalidException(
          "the token in " + token + " contains white space or a character outside ASCII");
    }
    return value;
  }

  private SSLSocketFactory sockets(Contents contents) {
    try {
      if (context != null) {
        return context.getSocketFactory();
      }
      SSLContext made = SSLContext.getInstance("TLS");
      made.init(
          cert == null ? null : keyManagers(contents),
          ca == null ? null : trustManagers(contents),
          null);
      return made.getSocketFactory();
    } catch (GeneralSecurityException | IOException | IllegalStateException e) {
      throw new InvalidException("the TLS settings cannot be used: " + e.getMessage(), e);
    }
  }

  private TrustManager[] trustManagers(Contents contents)
      throws GeneralSecurityException, IOException {
    KeyStore store = emptyStore();
    for (Certificate certificate : new Pem(String.valueOf(ca), contents.ca()).certificates()) {
      store.setCertificateEntry("ca-" + store.size(), certificate);
    }
    TrustManagerFactory factory =
        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private KeyManager[] keyManagers(Contents contents) throws GeneralSecurityException, IOException {
    List<Certificate> chain = new Pem(String.valueOf(cert), contents.cert()).certificates();
    Pem keyFile = new Pem(String.valueOf(key), contents.key());
    KeyStore store = emptyStore();
    char[] noPassword = {};
    try {
      store.setKeyEntry(
          "client",
          keyFile.keyFor(chain.get(0).getPublicKey()),
          noPassword,
          chain.toArray(Certificate[]::new));
    } catch (GeneralSecurityException e) {
      throw new InvalidException(
          cert + " and " + key + " are not a certificate and its key: " + e.getMessage(), e);
    }
    KeyManagerFactory factory =
        KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, noPassword);
    return factory.getKeyManagers();
  }

  // The store stays in memory, so PKCS #12 would spend its key derivation on nothing.
  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    KeyStore store = KeyStore.getInstance("JKS");
    store.load(null, null);
    return store;
  }
}
