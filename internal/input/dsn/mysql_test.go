package dsn

import "testing"

func TestApplicationURLs(t *testing.T) {
	const plain = "app@tcp(db:3306)/shop"
	for address, want := range map[string]string{
		"mysql+pymysql://app@db/shop?charset=utf8mb4":        plain,
		"mariadb://app@db/shop?connection_limit=5":           plain,
		"mysql://app@db/shop?allowPublicKeyRetrieval=true":   plain,
		"mysql://app@db/shop?ssl-mode=REQUIRED":              plain + "?tls=skip-verify",
		"mysql://app@db/shop?sslMode=verify_identity":        plain + "?tls=true",
		"mysql://app@db/shop?tls=true":                       plain + "?tls=true",
		"mysql://app@localhost/shop?unix_socket=/run/mysqld": "app@unix(/run/mysqld)/shop",
	} {
		config, err := ParseMariaDB(address)
		if err != nil {
			t.Errorf("%s: %v", address, err)
		} else if got := config.FormatDSN(); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}

func TestDemandForTLSIsNeverIgnored(t *testing.T) {
	for _, query := range []string{"ssl=true", "ssl_ca=/ca.pem", "ssl-mode=VERIFY_CA", "tls=false&ssl-mode=REQUIRED"} {
		if _, err := ParseMariaDB("mysql://app@db/shop?" + query); err == nil {
			t.Errorf("%s was accepted", query)
		}
	}
}
