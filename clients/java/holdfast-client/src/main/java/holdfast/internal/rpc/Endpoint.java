package holdfast.internal.rpc;

import holdfast.internal.config.Address;
import java.net.InetAddress;

/** An address, and one of the IP addresses of its host. */
record Endpoint(Address address, InetAddress ip) {}
