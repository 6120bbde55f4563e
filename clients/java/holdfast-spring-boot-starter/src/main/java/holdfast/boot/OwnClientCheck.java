package holdfast.boot;

import holdfast.HoldfastClient;
import holdfast.InvalidException;
import holdfast.internal.DefaultClient;
import holdfast.internal.config.Settings;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;

/** Stops the start if the application's own client bean would ignore one of the properties. */
@ConditionalOnBean(HoldfastClient.class) // before the starter has declared its own
record OwnClientCheck(
    ListableBeanFactory beans, HoldfastProperties properties, Environment environment)
    implements SmartInitializingSingleton {
  private static final List<String> COMPARABLE =
      List.of("server", "engine-data-source", "ttl", "close-timeout", "label", "in-memory");
  private static final List<String> CREDENTIALS =
      List.of("ca", "cert", "key", "auth-token-file", "service-domain");

  @Override
  public void afterSingletonsInstantiated() {
    COMPARABLE.forEach(this::check);
    CREDENTIALS.forEach(this::check);
  }

  private void check(String property) {
    String name = "holdfast." + property;
    boolean set = Binder.get(environment).bind(name, Bindable.listOf(String.class)).isBound();
    var clients = beans.getBeanProvider(HoldfastClient.class);
    if (set && clients.stream().noneMatch(client -> follows(client, property))) {
      throw new InvalidException(
          name
              + " is set, but the application's own HoldfastClient bean ignores it: remove one of them");
    }
  }

  /** A bean may have read the property itself, or the variable that Spring reads as one. */
  private boolean follows(HoldfastClient bean, String property) {
    // A mock or a wrapper does not show its settings, and a client in memory needs none.
    if (!(bean instanceof DefaultClient client) || client.isInMemory()) {
      return true;
    }
    Settings own = client.settings();
    return switch (property) {
      case "in-memory" -> !properties.inMemory();
      case "server" -> !client.sessions().onEngine && own.addresses().equals(wanted().addresses());
      case "engine-data-source" -> client.sessions().onEngine || !properties.usesEngine();
      case "ttl" -> own.ttl() == wanted().ttl();
      case "close-timeout" -> own.closeTimeout() == wanted().closeTimeout();
      case "label" -> own.label().equals(properties.label());
      default ->
          System.getenv("HOLDFAST_" + property.replace('-', '_').toUpperCase(Locale.ROOT)) != null;
    };
  }

  private Settings wanted() {
    List<String> servers = properties.server();
    String list = servers == null ? null : String.join(",", servers);
    return Settings.load(
        Map.of(), list, properties.ttl(), properties.closeTimeout(), null, null, null);
  }
}
