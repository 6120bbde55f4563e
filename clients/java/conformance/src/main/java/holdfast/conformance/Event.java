package holdfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.BusyException;
import holdfast.ClosedException;
import holdfast.LockLostException;
import holdfast.RefusedException;
import holdfast.internal.rpc.Json;
import java.util.List;
import java.util.StringJoiner;
import org.jspecify.annotations.Nullable;

/** One line to the suite. */
final class Event {
  private final StringJoiner fields = new StringJoiner(",", "{", "}\n");

  Event(String name, long id) {
    text("event", name);
    literal("id", id);
  }

  Event literal(String name, Object value) {
    fields.add(Json.quote(name) + ":" + value);
    return this;
  }

  Event text(String name, String value) {
    return literal(name, Json.quote(value));
  }

  Event texts(String name, List<String> values) {
    return literal(name, values.stream().map(Json::quote).toList());
  }

  /** Adds an error under the name of its Python class. */
  Event error(@Nullable Exception error) {
    if (error == null) {
      return this;
    }
    if (error instanceof InterruptedException) {
      return text("error", "Abandoned");
    }
    if (error instanceof LockLostException lost) {
      text("detail", lost.reason().code());
    } else if (error instanceof RefusedException refused) {
      text("detail", refused.kind());
    } else if (error instanceof ClosedException closed) {
      closed.run().ifPresent(run -> text("detail", run.outcome()));
    } else if (error instanceof BusyException busy) {
      busy.holder().ifPresent(holder -> texts("holders", List.of(holder.label())));
    }
    text("error", error.getClass().getSimpleName().replace("Exception", ""));
    return text("message", String.valueOf(error.getMessage()));
  }

  void emit() {
    System.out.writeBytes(fields.toString().getBytes(UTF_8));
    System.out.flush();
  }
}
