package holdfast;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.session.DefaultGrant;
import org.junit.jupiter.api.Test;

/** No keepalive is due during these tests, so the client knows as little as one that was paused. */
class RevocationLookupTest extends ClientFixture {
  @Test
  void findsAnImmediateRevocationOfItsOwnGrantOnly() throws Exception {
    var released = (DefaultGrant) client.acquire(name);
    released.close();
    var revoked = (DefaultGrant) client.acquire(name);
    revoke(revoked);
    assertTrue(revoked.isRevoked());
    assertFalse(released.isRevoked());
  }

  @Test
  void findsAGracefulRevocationOfAHolder() throws Exception {
    assertTrue(revokedGracefully().isRevoked());
  }

  @Test
  void findsAGracefulRevocationAfterTheGrantHasEnded() throws Exception {
    DefaultGrant grant = revokedGracefully();
    grant.close();
    assertTrue(grant.isRevoked());
  }

  private DefaultGrant revokedGracefully() throws InterruptedException {
    var grant = (DefaultGrant) client.acquire(name);
    server.cli("lock", "revoke", name, "--token", grant.token());
    return grant;
  }
}
