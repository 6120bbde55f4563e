// Splits a PostgreSQL URL by the command line's rules. No error quotes it, because any part of a malformed one may be a password.

const schemes = /^((?:postgres|postgresql|postgis|pgsql|psql|pg|pgx[45]?|ecto|timescale(?:db)?)(\+\w+)?):\/\/(.*)$/s;
const hostAndPort = /^(?:\[([^\]]+)\]|([^:[\]]*))(?::(\d*))?$/;
/** Other drivers' names for libpq's keywords. */
const aliases = new Map([
  ["database", "dbname"],
  ["sslMode", "sslmode"],
  ["sslRootCert", "sslrootcert"],
  ["channelBinding", "channel_binding"],
]);

/** One server. `host` may be the directory of a Unix socket. */
export interface Host {
  readonly host: string;
  readonly port: number;
}

export function malformed(): Error {
  return new Error("the URL is malformed: check its port, and percent-encode characters such as / ? @ % in its password and database name");
}

/** Returns the parts and parameters of a URL by libpq's keywords. The URL class would refuse a list of hosts, or a user without a host. */
export function splitUrl(url: string): Map<string, string> {
  const [, scheme, driver, rest = ""] = schemes.exec(url) ?? [];
  if (!scheme) throw new Error("this is not a PostgreSQL URL: want postgres://user@host/database");
  const [, user = "", password = "", place = "", query = ""] = /^(?:([^:/]*)(?::([^/]*))?@)?([^?]*)(?:\?(.*))?$/s.exec(rest) ?? [];
  const [authority, database] = cut(place, "/");
  if (place.includes("@") || user.includes("?") || /[&;]/.test(database)) throw malformed();
  const hosts = authority.split(",").map((item) => {
    const match = hostAndPort.exec(item);
    if (!match) throw malformed();
    return { host: match[1] ?? match[2], port: match[3] ?? "" };
  });
  const parts = { user, password, dbname: database, host: hosts.map(({ host }) => host).join(), port: hosts.map(({ port }) => port).join() };
  const keywords = new Map(Object.entries(parts).map(([key, value]) => [key, decode(value)]));
  // SQLAlchemy, whose schemes name a driver, writes a space as a plus. libpq does not.
  const parameters = splitQuery(driver ? query.replaceAll("+", " ") : query);
  addParameters(keywords, parameters, driver !== undefined);
  return keywords;
}

function splitQuery(query: string): [string, string][] {
  return query.split("&").filter(Boolean).map((parameter) => cut(parameter, "=").map(decode) as [string, string]);
}

function addParameters(keywords: Map<string, string>, parameters: [string, string][], namesDriver: boolean): void {
  for (const [key, value] of parameters) {
    // After a missing separator, errors would show the password.
    const hidesPassword = !key.endsWith("password") && /(password|client_secret)=/i.test(value);
    if (!/^[\w.[\]-]+$/.test(key) || hidesPassword) throw malformed();
    keywords.set(aliases.get(key) ?? key, value);
  }
  // libpq takes the last value of a repeated parameter. For SQLAlchemy, hosts and ports add up to a list.
  const valuesOf = (name: string): string[] => parameters.filter(([key]) => key === name).map(([, value]) => value);
  const isList = namesDriver || valuesOf("host").some((host) => splitHost(host).port);
  for (const key of isList ? ["host", "port"] : []) {
    if (valuesOf(key).length > 0) keywords.set(key, valuesOf(key).join());
  }
}

/** Combines the lists `host` and `port`. A single port applies to all hosts that have none of their own. */
export function hostsOf(hostList: string, portList: string): Host[] {
  const [hosts, ports] = [hostList.split(",").map(splitHost), portList.split(",")];
  if (ports.length > 1 && ports.length !== hosts.length) throw malformed();
  return hosts.map(({ host, port: ownPort }, index) => {
    const port = ownPort || ports[ports.length > 1 ? index : 0] || "5432";
    if (!/^\d{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65535) throw malformed();
    return { host: host || "localhost", port: Number(port) };
  });
}

/** The colons of a socket's path or a bare IPv6 address do not begin a port. */
function splitHost(item: string): { host: string; port?: string | undefined } {
  const match = item.startsWith("/") ? null : hostAndPort.exec(item);
  return match ? { host: match[1] ?? match[2] ?? "", port: match[3] } : { host: item };
}

function cut(text: string, separator: string): [string, string] {
  const index = text.indexOf(separator);
  return index < 0 ? [text, ""] : [text.slice(0, index), text.slice(index + 1)];
}

function decode(text: string): string {
  try {
    const decoded = decodeURIComponent(text);
    if (!decoded.includes("\0")) return decoded;
  } catch {
    // It is refused below.
  }
  throw malformed();
}
