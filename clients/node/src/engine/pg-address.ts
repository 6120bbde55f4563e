// Rewrites the addresses that only node-postgres reads, so that an application can give the client the one that its pool has.

/** Returns a URL that libpq reads as `pg` reads the address. An address that libpq can use stays as it is. */
export function toLibpqUrl(address: string): string {
  if (address.startsWith("/")) {
    const [directory = "", database = ""] = address.split(" ");
    return `postgres://${encodeURIComponent(directory)}/${encodeURIComponent(database)}`;
  }
  const url = escapePercentSigns(address)
    .replace(/^[\w+]+:/, (scheme) => scheme.toLowerCase())
    .replace(/^tcp:/, "postgres:");
  return spaceOptions(endAuthority(fromSocketUrl(url)));
}

/** If any percent sign begins no escape, `pg` takes only those with two decimal digits for escapes. */
function escapePercentSigns(url: string): string {
  return /%(?![\da-f]{2})/i.test(url) ? url.replace(/%(?!\d\d)/g, "%25") : url;
}

/** The path of a `socket:` URL is the socket's directory, and the parameter `db` is the database. */
function fromSocketUrl(url: string): string {
  const [, login = "", directory, query = ""] = /^socket:(?:\/\/([^/]*@)?)?(\/(?!\/)[^?]*)(\?.*)?$/s.exec(url) ?? [];
  if (!directory) return url;
  return `postgres://${login}${directory.replace(/[/:@]/g, encodeURIComponent)}/${query.replace(/(?<=[?&])db=/, "dbname=")}`;
}

/** Without a database, the @ of a parameter would seem to end a password. */
function endAuthority(url: string): string {
  return url.replace(/^([\w+]+:\/\/[^/?]*)(?=\?(?:[^/]*&)?(?:user|password|application_name)=[^/]*$)/, "$1/");
}

/** `URLSearchParams` writes a space as a plus. Only those around a switch are changed, because a value such as UTC+1 may have its own. */
function spaceOptions(url: string): string {
  return url.replace(/(?<=[?&]options=)[^&]*/, (options) => options.replace(/(?<=(?:^|\+|%20)-c)\+|\+(?=-[c-])/g, "%20"));
}
