package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.GateRetry.Obstacle;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.rpc.Json;
import holdfast.internal.session.DefaultGrant;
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
import java.util.Optional;
import java.util.concurrent.Flow;
import javax.net.ssl.SSLException;
import org.jspecify.annotations.Nullable;

/**
 * Arms {@code holdfast gate http}, or the Go middleware, at a base URL. Send {@link Grant#headers}
 * with your own requests, and turn their retries off for writes. Instances are immutable.
 */
public final class HttpGate implements Gate {
  private static final String ARM_PATH = "/.well-known/fencing/arm";
  private static final String REFUSED_HEADER = "Fencing-Refused";
  private static final int MAX_PROBLEM_BYTES = 64 << 10;
  private static final long PAUSE = 200 * Clock.MILLISECOND;
  // A load balancer sends these while the gate is down.
  private static final List<Integer> GATEWAY_STATUSES = List.of(502, 503, 504);

  private final String armUrl;
  private final HttpClient http;
  private final @Nullable String audience;
  private final @Nullable Duration timeout;

  /**
   * Creates the gate of a URL such as {@code https://shop.example}.
   *
   * @throws InvalidException if the URL has credentials or a query, or is not HTTP or HTTPS
   */
  public HttpGate(URI url) {
    this(armUrl(url), DefaultHttp.CLIENT, null, null);
  }

  /**
   * Creates a gate that uses your HTTP client, as for its TLS settings. That client must not follow
   * redirects.
   */
  public HttpGate(URI url, HttpClient http) {
    this(armUrl(url), http, null, null);
    if (http.followRedirects() != HttpClient.Redirect.NEVER) {
      throw new InvalidException("the HTTP client follows redirects, which could arm another gate");
    }
  }

  private HttpGate(
      String armUrl, HttpClient http, @Nullable String audience, @Nullable Duration timeout) {
    this.armUrl = armUrl;
    this.http = requireNonNull(http, "http");
    this.audience = audience;
    this.timeout = timeout;
  }

  /** Returns a copy for a gate that requires tokens signed for this name. */
  public HttpGate withAudience(String audience) {
    return new HttpGate(armUrl, http, Checks.label("audience", audience), timeout);
  }

  /**
   * Returns a copy that takes at most this long to arm. The default is a minute, or the acquire's
   * explicit wait if that is longer.
   */
  public HttpGate withTimeout(Duration timeout) {
    Checks.between("timeout", timeout, Duration.ofMillis(1), Duration.ofDays(1));
    return new HttpGate(armUrl, http, audience, timeout);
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
   * that waits for its lock also retries a gate that is unreachable.
   */
  @Override
  public void arm(Grant grant) throws InterruptedException {
    long wait = grant instanceof DefaultGrant own ? own.armingWait() : 0;
    GateRetry retry = new GateRetry(wait, timeout);
    long start = Clock.now();
    long longest = timeout == null ? GateRetry.DEFAULT_WAIT : timeout.toNanos();
    long limit = longest;
    while (true) {
      grant.check();
      long began = Clock.now() - start;
      HoldfastException error = armOnce(grant, Math.max(limit, PAUSE));
      if (error == null) {
        return;
      }
      Obstacle obstacle =
          error instanceof RefusedException ? Obstacle.UNDRAINED : Obstacle.UNREACHABLE;
      long left = retry.deadline(obstacle, began) - (Clock.now() - start);
      if (left <= PAUSE) {
        throw error;
      }
      if (grant instanceof DefaultGrant own) {
        own.checkArmingWanted();
      }
      Clock.sleep(PAUSE);
      limit = Math.min(left - PAUSE, longest);
    }
  }

  @Override
  public String toString() {
    return "HttpGate[" + armUrl + "]";
  }

  /** Returns an error that a later attempt may overcome, and throws any other. */
  private @Nullable HoldfastException armOnce(Grant grant, long limit) throws InterruptedException {
    // The gate gives up first, so that its answer names the blocker.
    long waitMillis = limit / Clock.MILLISECOND * 4 / 5;
    String query = "?lock=" + URLEncoder.encode(grant.name(), UTF_8) + "&wait=" + waitMillis + "ms";
    HttpRequest request =
        HttpRequest.newBuilder(URI.create(armUrl + query))
            .header("Fencing-Token", audience == null ? grant.token() : grant.sign(audience))
            .timeout(Duration.ofNanos(limit))
            .POST(HttpRequest.BodyPublishers.noBody())
            .build();
    HttpResponse<Flow.Publisher<List<ByteBuffer>>> response;
    try {
      // The request's timeout does not cover the body, so the body is not awaited here.
      response = http.send(request, HttpResponse.BodyHandlers.ofPublisher());
    } catch (IOException e) {
      String message = "the gate at " + armUrl + " is not armed: " + e;
      return throwUnless(isNetworkFailure(e), new UnavailableException(message, e));
    }
    Problem problem = new Problem();
    response.body().subscribe(problem);
    Optional<String> refusal = response.headers().firstValue(REFUSED_HEADER);
    if (refusal.isPresent()) {
      String kind = refusal.get();
      return throwUnless(
          kind.equals("undrained"), new RefusedException(kind, problem.awaitDetail()));
    }
    int status = response.statusCode();
    if (status == 204) {
      return null;
    }
    problem.cancel();
    String message = armUrl + " answered HTTP " + status + ": is a gate served there?";
    return throwUnless(GATEWAY_STATUSES.contains(status), new UnavailableException(message));
  }

  private static HoldfastException throwUnless(boolean temporary, HoldfastException error) {
    if (!temporary) {
      throw error;
    }
    return error;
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

  /** Is created on first use, and shared, because Java 17 cannot close an HTTP client. */
  private static final class DefaultHttp {
    static final HttpClient CLIENT =
        HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  }
}
