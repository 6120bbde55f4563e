package pgaddr

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/base/input/secretparam"
	"holdfast/internal/base/lazyregexp"
)

// loginKeywords say where and how to log in. A program behind a relay does not get them.
var loginKeywords = []string{
	"host", "port", "dbname", "user", "password", "passfile", "service", "servicefile", "require_auth", "channel_binding",
	"sslrootcert", "sslcert", "sslkey", "sslpassword", "sslcertmode", "sslsni", "sslnegotiation", SchemaKeyword,
}

// secretKeywords are those whose values libpq does not display.
var secretKeywords = []string{"password", "sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key"}

// HasSecret reports whether the address contains a password or another secret.
func (a *Address) HasSecret() bool {
	isSecret := func(p parameter) bool { return secretparam.Index(p.key+"="+p.value) >= 0 }
	return a.Settings["password"] != "" || slices.ContainsFunc(a.parameters, isSecret)
}

// checkSeparators refuses a secret that has become part of a value that errors show. That happens
// after an empty value, or with another separator than the address's own.
func (a *Address) checkSeparators() error {
	for key, value := range a.Settings {
		hasSecret := func(keyword string) bool { return strings.Contains(value, keyword+"=") }
		if key != "passfile" && !slices.Contains(secretKeywords, key) && slices.ContainsFunc(secretKeywords, hasSecret) {
			return fmt.Errorf("the value of %s runs into a secret parameter: check that it is not empty, "+
				"and the separator after it", key)
		}
	}
	return nil
}

// sharedKeywords are for both a relay and its program.
var sharedKeywords = append([]string{"connect_timeout", "target_session_attrs", "options"}, socketKeywords...)

var socketKeywords = []string{"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout"}

// SchemaKeyword names the gate's schema.
const SchemaKeyword = "holdfast_schema"

// aliases has other drivers' names for libpq's keywords.
var aliases = map[string]string{
	"database": "dbname", "sslMode": "sslmode", "sslRootCert": "sslrootcert",
	"channelBinding": "channel_binding", "sslNegotiation": "sslnegotiation", "requireAuth": "require_auth",
}

// transportParameter matches the parameters that protect or redirect a connection. An unknown
// one must not be ignored.
var transportParameter = lazyregexp.New(`(?i)^(ssl|tls|gssenc|require(peer|ssl)|hostaddr|socket(factory|_dir|$)|unix_sock|pg(host|port|dbname)$)`)

// satisfied matches the transport parameters that our connections meet anyway.
var satisfied = lazyregexp.New(`(?i)^(\w+=|gssencmode=(disable|allow|prefer)|ssl_min_protocol_version=TLSv1(\.[12])?|sslcompression=.*|sslResponseTimeout=.*|requiressl=0)$`)

// CheckTransport refuses a transport parameter that cannot be applied. name is for the message.
func CheckTransport(name, key, value string) error {
	if transportParameter().MatchString(key) && !satisfied().MatchString(key+"="+value) {
		return fmt.Errorf("holdfast cannot apply %q to its connection to the database; use host, sslmode, sslrootcert, sslcert and sslkey instead", name)
	}
	return nil
}

// ApplicationSchema returns the schema that Prisma's or JDBC's parameter selects, or "".
func (a *Address) ApplicationSchema() (schema string) {
	for _, p := range a.parameters {
		if p.key == "schema" || p.key == "currentSchema" {
			schema = p.value
		}
	}
	return schema
}

// PoolLimitKeyword is pgxpool's parameter for its number of connections.
const PoolLimitKeyword = "pool_max_conns"

// PoolLimit returns the value of [PoolLimitKeyword], or "".
func (a *Address) PoolLimit() (limit string) {
	for _, p := range a.parameters {
		if p.key == PoolLimitKeyword {
			limit = p.value
		}
	}
	return limit
}

// divide gives each parameter of the address to Settings, to Kept, or to both.
func (a *Address) divide() error {
	dialect := map[string]string{}
	for _, p := range a.parameters {
		key := p.key
		if alias, ok := aliases[key]; ok {
			key = alias
		}
		switch {
		case key == "sslmode":
			a.Settings[key] = p.value
			a.Kept = append(a.Kept, a.Format(p.key, "disable"))
		case key == "ssl" || key == "sslaccept" || key == "sslfactory":
			dialect[key] = p.value
		case slices.Contains(loginKeywords, key):
			a.Settings[key] = p.value
		case slices.Contains(secretKeywords, key):
			// Neither the driver nor a relay logs in with it, and a program may put its address on a command line.
		case slices.Contains(sharedKeywords, key):
			a.Settings[key] = p.value
			a.Kept = append(a.Kept, p.text)
		case key == "targetServerType" && (p.value == "primary" || p.value == "master"):
			a.Settings["target_session_attrs"] = "primary"
		default:
			if err := CheckTransport(p.key, key, p.value); err != nil {
				return err
			}
			a.Kept = append(a.Kept, p.text)
		}
	}
	a.gatherHosts()
	return a.translateTLS(dialect)
}

// translateTLS turns other drivers' TLS parameters into sslmode.
func (a *Address) translateTLS(dialect map[string]string) error {
	mode := a.Settings["sslmode"]
	if ssl, given := dialect["ssl"]; given && mode == "" {
		switch mode = strings.ToLower(ssl); mode {
		case "", "true", "1":
			// JDBC and node-postgres verify the server for this. libpq does not, but the
			// stricter reading fails with an error, and the other would fail silently.
			mode, a.sslTrue = "verify-full", len(dialect) == 1
		case "false", "0":
			mode = "prefer"
		}
	}
	switch factory := dialect["sslfactory"]; factory {
	case "", "org.postgresql.ssl.LibPQFactory":
	case "org.postgresql.ssl.NonValidatingFactory":
		if strings.HasPrefix(mode, "verify-") {
			mode = NoVerify
		}
	case "org.postgresql.ssl.DefaultJavaSSLFactory":
		mode = "verify-full"
	default:
		return CheckTransport("sslfactory", "sslfactory", factory)
	}
	if dialect["sslaccept"] == "strict" && mode != "disable" { // Prisma
		mode = "verify-full"
	} else if dialect["sslaccept"] == "accept_invalid_certs" && mode == "require" {
		mode = NoVerify
	}
	if mode != "" {
		a.Settings["sslmode"] = mode
	}
	return nil
}
