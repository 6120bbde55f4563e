package pgrelay

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// relayKeywords say where and how to log in. The relay uses them, and the program does not get them.
var relayKeywords = []string{
	"host", "port", "dbname", "user", "password", "passfile", "service", "servicefile", "require_auth", "channel_binding",
	"sslrootcert", "sslcert", "sslkey", "sslpassword", "sslcertmode", "sslsni", "sslnegotiation", schemaKeyword,
}

// sharedKeywords are for both the relay and the program.
var sharedKeywords = []string{"connect_timeout", "target_session_attrs", "options"}

// schemaKeyword names the gate's schema, as in the address of --arm.
const schemaKeyword = "holdfast_schema"

// aliases has other drivers' names for libpq's keywords.
var aliases = map[string]string{
	"database": "dbname", "sslMode": "sslmode", "sslRootCert": "sslrootcert",
	"channelBinding": "channel_binding", "sslNegotiation": "sslnegotiation", "requireAuth": "require_auth",
}

// transportParameter matches the parameters that protect or redirect a connection. If the
// relay left an unknown one to the program, it would apply to the wrong connection.
var transportParameter = lazyregexp.New(`(?i)^(ssl|tls|gssenc|require(peer|ssl)|hostaddr|socket(factory|_dir|$)|unix_sock|pg(host|port|dbname)$)`)

// satisfied matches the transport parameters that the relay's connection meets anyway.
var satisfied = lazyregexp.New(`(?i)^(\w+=|gssencmode=(disable|allow|prefer)|ssl_min_protocol_version=TLSv1(\.[12])?|sslcompression=.*|sslResponseTimeout=.*|requiressl=0)$`)

func checkTransport(name, key, value string) error {
	if transportParameter().MatchString(key) && !satisfied().MatchString(key+"="+value) {
		return fmt.Errorf("the relay cannot apply %q to its connection to the database; use host, sslmode, sslrootcert, sslcert and sslkey instead", name)
	}
	return nil
}

// divide gives each parameter of the address to the relay, to the program, or to both.
func (t *Target) divide() error {
	a, dialect := t.address, map[string]string{}
	for _, p := range a.parameters {
		key := p.key
		if alias, ok := aliases[key]; ok {
			key = alias
		}
		switch {
		case key == "sslmode":
			t.settings[key] = strings.Replace(p.value, "no-verify", "require", 1) // node-postgres
			t.kept = append(t.kept, a.format(p.key, "disable"))
		case key == "ssl" || key == "sslaccept" || key == "sslfactory":
			dialect[key] = p.value
		case slices.Contains(relayKeywords, key):
			t.settings[key] = p.value
		case slices.Contains(sharedKeywords, key):
			t.settings[key] = p.value
			t.kept = append(t.kept, p.text)
		case key == "targetServerType" && (p.value == "primary" || p.value == "master"):
			t.settings["target_session_attrs"] = "primary"
		default:
			if err := checkTransport(p.key, key, p.value); err != nil {
				return err
			}
			t.kept = append(t.kept, p.text)
		}
	}
	return t.translateTLS(dialect)
}

// translateTLS turns other drivers' TLS parameters into sslmode.
func (t *Target) translateTLS(dialect map[string]string) error {
	mode := t.settings["sslmode"]
	if ssl, given := dialect["ssl"]; given && mode == "" {
		switch mode = strings.ToLower(ssl); mode {
		case "", "true", "1":
			// JDBC and node-postgres verify the server for this. libpq does not, but the
			// stricter reading fails with an error, and the other would fail silently.
			mode = "verify-full"
		case "false", "0":
			mode = "prefer"
		case "no-verify":
			mode = "require"
		}
	}
	switch factory := dialect["sslfactory"]; factory {
	case "", "org.postgresql.ssl.LibPQFactory":
	case "org.postgresql.ssl.NonValidatingFactory":
		if strings.HasPrefix(mode, "verify-") {
			mode = "require"
		}
	case "org.postgresql.ssl.DefaultJavaSSLFactory":
		mode = "verify-full"
	default:
		return checkTransport("sslfactory", "sslfactory", factory)
	}
	if dialect["sslaccept"] == "strict" && mode != "disable" { // Prisma
		mode = "verify-full"
	}
	if mode != "" {
		t.settings["sslmode"] = mode
	}
	return nil
}
