package holdfast.boot;

import static java.lang.System.Logger.Level.WARNING;

import holdfast.HoldfastClient;
import holdfast.UnavailableException;
import holdfast.internal.DefaultClient;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.ApplicationListener;

/**
 * Opens a session after migrations and runners have had their chance. That installs the engine, or
 * stops the start if the login or a right is wrong. An outage does not stop it.
 */
record EngineCheck(ListableBeanFactory beans, HoldfastProperties properties)
    implements ApplicationListener<ApplicationReadyEvent> {

  @Override
  public void onApplicationEvent(ApplicationReadyEvent event) {
    if (!properties.usesEngine()) {
      return;
    }
    for (HoldfastClient bean : beans.getBeanProvider(HoldfastClient.class)) {
      if (bean instanceof DefaultClient client && client.sessions().onEngine) {
        check(client);
      }
    }
  }

  private static void check(DefaultClient client) {
    try {
      client.sessions().checkSession();
    } catch (UnavailableException e) {
      System.getLogger("holdfast")
          .log(WARNING, "the locks' database cannot be used yet: " + e.getMessage());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
