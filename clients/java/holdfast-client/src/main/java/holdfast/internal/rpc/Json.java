package holdfast.internal.rpc;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.io.JsonStringEncoder;
import tools.jackson.core.json.JsonFactory;

/** A JSON object of the API. As in Protocol Buffers, a missing field has its type's zero value. */
public final class Json {
  /** The object without fields. */
  public static final Json EMPTY = new Json(Map.of());

  private static final JsonFactory FACTORY = new JsonFactory();

  // A value is a Json, a List, or the text of a scalar.
  private final Map<String, Object> fields;

  private Json(Map<String, Object> fields) {
    this.fields = fields;
  }

  /** Parses an object. It returns null for anything else. */
  public static @Nullable Json parse(byte[] data) {
    return parse(data, 0, data.length);
  }

  static @Nullable Json parse(byte[] data, int offset, int length) {
    try (JsonParser parser =
        FACTORY.createParser(ObjectReadContext.empty(), data, offset, length)) {
      return parser.nextToken() == JsonToken.START_OBJECT ? readObject(parser) : null;
    } catch (JacksonException e) {
      return null;
    }
  }

  static Json ofRequest(String body) {
    return requireNonNull(parse(body.getBytes(UTF_8)));
  }

  /** Returns text as a JSON string. */
  public static String quote(String text) {
    StringBuilder quoted = new StringBuilder(text.length() + 2).append('"');
    JsonStringEncoder.getInstance().quoteAsString(text, quoted);
    return quoted.append('"').toString();
  }

  /** Returns a copy with a field: an object, a list of objects or texts, or a scalar. */
  public Json with(String name, Object value) {
    Map<String, Object> copy = new HashMap<>(fields);
    copy.put(name, value instanceof Json || value instanceof List ? value : value.toString());
    return new Json(copy);
  }

  /** Returns whether the field is present. */
  public boolean has(String name) {
    return fields.containsKey(name);
  }

  /** Returns the names of the fields. */
  public Set<String> names() {
    return Set.copyOf(fields.keySet());
  }

  /** Returns a field's text. */
  public String text(String name) {
    return fields.get(name) instanceof String text ? text : "";
  }

  /** Returns an unsigned integer, which may be written as a number or as a string. */
  public long number(String name) {
    String text = text(name);
    try {
      return text.isEmpty() ? 0 : Long.parseUnsignedLong(text);
    } catch (NumberFormatException e) {
      return 0;
    }
  }

  /** Returns a Boolean field. */
  public boolean flag(String name) {
    return text(name).equals("true");
  }

  /** Returns a nested object. */
  public Json object(String name) {
    return fields.get(name) instanceof Json object ? object : EMPTY;
  }

  /** Returns the objects of an array. */
  public List<Json> objects(String name) {
    return elements(name, Json.class);
  }

  /** Returns the scalars of an array. */
  public List<String> texts(String name) {
    return elements(name, String.class);
  }

  private <T> List<T> elements(String name, Class<T> type) {
    if (fields.get(name) instanceof List<?> list) {
      return list.stream().filter(type::isInstance).map(type::cast).toList();
    }
    return List.of();
  }

  private static Json readObject(JsonParser parser) {
    Map<String, Object> fields = new HashMap<>(8);
    while (parser.nextToken() == JsonToken.PROPERTY_NAME) {
      String name = parser.currentName();
      if (parser.nextToken() != JsonToken.VALUE_NULL) {
        fields.put(name, readValue(parser));
      }
    }
    return new Json(fields);
  }

  private static Object readValue(JsonParser parser) {
    if (parser.currentToken() == JsonToken.START_OBJECT) {
      return readObject(parser);
    }
    if (parser.currentToken() != JsonToken.START_ARRAY) {
      return parser.getString();
    }
    List<Object> elements = new ArrayList<>();
    while (parser.nextToken() != JsonToken.END_ARRAY) {
      elements.add(readValue(parser));
    }
    return elements;
  }
}
