package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.Outcome;
import holdfast.internal.rpc.Json;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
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

  private final String armUrl;
  private final HttpClient http;
  private final @Nullable String audience;
  private final Duration timeout;

  /**
   * Creates the gate of a URL such as {@code https://shop.example}.
   *
   * @throws InvalidException if the URL has credentials or a query, or is not HTTP or HTTPS
   */
  public HttpGate(URI url) {
    this(armUrl(url), DefaultHttp.CLIENT, null, Duration.ofSeconds(60));
  }

  /**
   * Creates a gate that uses your HTTP client, as for its TLS settings. That client must not follow
   * redirects.
   */
  public HttpGate(URI url, HttpClient http) {
    this(armUrl(url), http, null, Duration.ofSeconds(60));
    if (http.followRedirects() != HttpClient.Redirect.NEVER) {
      throw new InvalidException("the HTTP client follows redirects, which could arm another gate");
    }
  }

  private HttpGate(String armUrl, HttpClient http, @Nullable String audience, Duration timeout) {
    this.armUrl = armUrl;
    this.http = requireNonNull(http, "http");
    this.audience = audience;
    this.timeout = timeout;
  }

  /** Returns a copy for a gate that requires tokens signed for this name. */
  public HttpGate withAudience(String audience) {
    return new HttpGate(armUrl, http, Checks.label("audience", audience), timeout);
  }

  /** Returns a copy that waits this long for older requests to finish. The default is 60 s. */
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

  /** Makes the gate refuse older tokens, and waits until their requests have finished. */
  @Override
  public void arm(Grant grant) throws InterruptedException {
    long giveUpAt = Clock.now() + timeout.toNanos();
    while (true) {
      try {
        grant.check();
        armOnce(grant, Math.max(giveUpAt - Clock.now(), PAUSE));
        return;
      } catch (RefusedException e) {
        if (!e.kind().equals("undrained") || Clock.now() + PAUSE >= giveUpAt) {
          throw e;
        }
      }
      Clock.sleep(PAUSE);
    }
  }

  @Override
  public String toString() {
    return "HttpGate[" + armUrl + "]";
  }

  private void armOnce(Grant grant, long limit) throws InterruptedException {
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
      throw new UnavailableException("the gate at " + armUrl + " is not armed: " + e, e);
    }
    Problem problem = new Problem();
    response.body().subscribe(problem);
    Optional<String> refusal = response.headers().firstValue(REFUSED_HEADER);
    if (refusal.isPresent()) {
      throw new RefusedException(refusal.get(), problem.awaitDetail());
    }
    if (response.statusCode() != 204) {
      problem.cancel();
      throw new UnavailableException(
          armUrl + " answered HTTP " + response.statusCode() + ": is a gate served there?");
    }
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
