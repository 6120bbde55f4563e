package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.rpc.Json;
import holdfast.internal.session.GateAttempt;
import holdfast.internal.session.Obstacle;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.Flow;
import javax.net.ssl.SSLException;
import org.jspecify.annotations.Nullable;

/**
 * Arms {@code holdfast gate http}, or the Go middleware, at a base URL. Send {@link Grant#headers}
 * with your own requests, and turn their retries off for writes. Instances are immutable.
 */
public final class HttpGate implements Gate {
  private static final String ARM_PATH = "/.well-known/fencing/arm";
  private static final String TOKEN_HEADER = "Fencing-Token";
  private static final String REFUSED_HEADER = "Fencing-Refused";
  private static final int MAX_PROBLEM_BYTES = 64 << 10;
  // A load balancer sends these while the gate is down.
  private static final List<Integer> GATEWAY_STATUSES = List.of(502, 503, 504);

  private final String armUrl;
  private final HttpClient http;
  private final @Nullable String audience;
  private final @Nullable Duration timeout;
  private final Map<String, String> headers;

  /**
   * Creates the gate of a URL such as {@code https://shop.example}.
   *
   * @throws InvalidException if the URL has credentials or a query, or is not HTTP or HTTPS
   */
  public HttpGate(URI url) {
    this(armUrl(url), DefaultHttp.CLIENT, null, null, Map.of());
  }

  /**
   * Creates a gate that uses your HTTP client, as for its TLS settings. That client must not follow
   * redirects.
   */
  public HttpGate(URI url, HttpClient http) {
    this(armUrl(url), http, null, null, Map.of());
    if (http.followRedirects() != HttpClient.Redirect.NEVER) {
      throw new InvalidException("the HTTP client follows redirects, which could arm another gate");
    }
  }

  private HttpGate(
      String armUrl,
      HttpClient http,
      @Nullable String audience,
      @Nullable Duration timeout,
      Map<String, String> headers) {
    this.armUrl = armUrl;
    this.http = requireNonNull(http, "http");
    this.audience = audience;
    this.timeout = timeout;
    this.headers = headers;
  }

  /** Returns a copy for a gate that requires tokens signed for this name. */
  public HttpGate withAudience(String audience) {
    return new HttpGate(armUrl, http, Checks.label("audience", audience), timeout, headers);
  }

  /**
   * Returns a copy that takes at most this long to arm. The default is a minute, or the acquire's
   * explicit wait if that is longer. A waiting call then allows one request a lease or 15 seconds,
   * whichever is longer.
   */
  public HttpGate withTimeout(Duration timeout) {
    Checks.between("timeout", timeout, Duration.ofMillis(1), Duration.ofDays(1));
    return new HttpGate(armUrl, http, audience, timeout, headers);
  }

  /**
   * Returns a copy that sends a header when it arms, such as {@code Authorization}. It replaces an
   * earlier header of that name. No message of this library contains the value.
   *
   * @throws InvalidException if HTTP does not allow the name or the value, or the gate sets it
   */
  public HttpGate withHeader(String name, String value) {
    requireNonNull(value, "value");
    if (requireNonNull(name, "name").equalsIgnoreCase(TOKEN_HEADER)) {
      throw new InvalidException("the header " + TOKEN_HEADER + " is set by the gate");
    }
    try {
      HttpRequest.newBuilder().header(name, value);
    } catch (IllegalArgumentException e) {
      // The JDK's message quotes the secret, and a mistaken name may contain it too.
      throw new InvalidException(
          "the header is invalid: want a name that the HTTP client does not set itself, and a"
              + " value without line breaks or control characters");
    }
    Map<String, String> changed = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
    changed.putAll(headers);
    changed.put(name, value);
    return new HttpGate(armUrl, http, audience, timeout, Map.copyOf(changed));
  }

  /**
   * Throws if a response is a gate's refusal.
   *
   * @throws RefusedException if the request was not served
   * @throws OutcomeUnknownException if the server behind the gate did not answer
   */
  public static void check(HttpResponse<?> response) {
    checkHeader(response.headers().firstValue(REFUSED_HEADER).orElse(null));
  }

  /** Like {@link #check}, for the {@code Fencing-Refused} header from any HTTP library. */
  public static void checkHeader(@Nullable String refused) {
    if ("unanswered".equals(refused)) {
      throw new OutcomeUnknownException("the server behind the gate did not answer");
    }
    if (refused != null && !refused.isEmpty()) {
      throw new RefusedException(refused, "the request was not served");
    }
  }

  /**
   * Makes the gate refuse older tokens, and waits until their requests have finished. An acquire
   * that waits for its lock also retries a gate that is unreachable, and releases the lock between
   * those attempts.
   */
  @Override
  public void arm(Grant grant) throws InterruptedException {
    GateAttempt attempt = GateAttempt.find(grant, this);
    if (attempt == null) {
      GateAttempt.armDirectly(grant, this, direct -> armOnce(grant, direct));
    } else {
      armOnce(grant, attempt);
    }
  }

  @Override
  public String toString() {
    return "HttpGate[" + armUrl + "]";
  }

  private HttpRequest request(Grant grant, long limit) throws InterruptedException {
    // The gate gives up first, so that its answer names the blocker.
    long waitMillis = limit / Clock.MILLISECOND * 4 / 5;
    String query = "?lock=" + URLEncoder.encode(grant.name(), UTF_8) + "&wait=" + waitMillis + "ms";
    HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(armUrl + query));
    headers.forEach(request::header);
    return request
        .header(TOKEN_HEADER, audience == null ? grant.token() : grant.sign(audience))
        .timeout(Duration.ofNanos(limit))
        .POST(HttpRequest.BodyPublishers.noBody())
        .build();
  }

  private void armOnce(Grant grant, GateAttempt attempt) throws InterruptedException {
    grant.check();
    HttpRequest request = request(grant, attempt.httpLimit(timeout));
    HttpResponse<Flow.Publisher<List<ByteBuffer>>> response;
    try {
      // The request's timeout does not cover the body, so the body is not awaited here.
      response = http.send(request, HttpResponse.BodyHandlers.ofPublisher());
    } catch (IOException e) {
      if (isNetworkFailure(e)) {
        attempt.blockedBy(Obstacle.UNREACHABLE);
      }
      throw new UnavailableException("the gate at " + armUrl + " is not armed: " + e, e);
    }
    Problem problem = new Problem();
    response.body().subscribe(problem);
    Optional<String> refusal = response.headers().firstValue(REFUSED_HEADER);
    if (refusal.isPresent()) {
      if (refusal.get().equals("undrained")) {
        attempt.blockedBy(Obstacle.UNDRAINED);
      }
      throw new RefusedException(refusal.get(), problem.awaitDetail());
    }
    int status = response.statusCode();
    if (status == 204) {
      return;
    }
    problem.cancel();
    if (GATEWAY_STATUSES.contains(status)) {
      attempt.blockedBy(Obstacle.UNREACHABLE);
    }
    throw new UnavailableException(armUrl + " answered HTTP " + status + ": " + explain(status));
  }

  private String explain(int status) {
    if (status != 401 && status != 403) {
      return "is a gate served there?";
    }
    return headers.isEmpty()
        ? "arming is not authorized: send credentials with withHeader"
        : "arming is not authorized: check the credentials in withHeader";
  }

  /** Returns whether a restart of the gate explains the error, as it does no certificate error. */
  private static boolean isNetworkFailure(IOException error) {
    boolean rejected = false;
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      // The JDK has no separate type for a connection that closes during the handshake.
      if (cause instanceof SocketException
          || String.valueOf(cause.getMessage()).startsWith("Remote host ")) {
        return true;
      }
      rejected |= cause instanceof SSLException || cause instanceof ProtocolException;
    }
    return !rejected;
  }

  private static String armUrl(URI url) {
    if (!String.valueOf(url.getScheme()).matches("(?i)https?")
        || url.getHost() == null
        || url.getPort() == 0
        || url.getPort() > 65535
        || url.getRawUserInfo() != null
        || url.getRawQuery() != null
        || url.getRawFragment() != null) {
      throw new InvalidException(
          "url is invalid: want http://HOST or https://HOST, with an optional port and path, and no"
              + " credentials or query");
    }
    return url.toString().replaceFirst("/+$", "") + ARM_PATH;
  }

  /** Collects the body of a refusal, up to a size and for a short time. */
  private static final class Problem implements Flow.Subscriber<List<ByteBuffer>> {
    private final ByteArrayOutputStream body = new ByteArrayOutputStream();
    private final Outcome<Flow.Subscription> subscription = new Outcome<>();
    private final Outcome<Boolean> complete = new Outcome<>();

    String awaitDetail() throws InterruptedException {
      try {
        complete.await(5 * Clock.SECOND);
      } finally {
        cancel();
      }
      Json problem = Json.parse(body.toByteArray());
      return problem != null && problem.has("detail") ? problem.text("detail") : "it was not armed";
    }

    void cancel() {
      subscription.onSet(() -> requireNonNull(subscription.get()).cancel());
    }

    @Override
    public void onSubscribe(Flow.Subscription source) {
      source.request(Long.MAX_VALUE);
      subscription.set(source);
    }

    @Override
    public void onNext(List<ByteBuffer> buffers) {
      for (ByteBuffer buffer : buffers) {
        byte[] bytes = new byte[Math.min(buffer.remaining(), MAX_PROBLEM_BYTES - body.size())];
        buffer.get(bytes);
        body.writeBytes(bytes);
      }
    }

    @Override
    public void onError(Throwable error) {
      complete.set(false);
    }

    @Override
    public void onComplete() {
      complete.set(true);
    }
  }

  /** Is created on first use, and shared, because nobody closes a gate. */
  private static final class DefaultHttp {
    static final HttpClient CLIENT =
        HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  }
}
