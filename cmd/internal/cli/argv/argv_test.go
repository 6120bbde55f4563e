package argv

import (
	"strings"
	"testing"
)

func TestMask(t *testing.T) {
	for _, arg := range []string{
		"postgres://app:S@db/shop", "--engine=postgresql+psycopg://app:S@S/:S@db:5432/shop?sslmode=require",
		"redis://:S@cache", "redis://S@cache", "redis://cache/0?pass=S", "etcd://root:S@a,b", "zk://u:S@a/p", "mysql=app:S@/S@tcp(db:3306)/shop", "app:S://S@/shop",
		"jdbc:postgresql://db/shop?user=app&PAssWORD=S", "host=db password = 'S S' user=app", "postgres=postgres://db/shop?sslpassword=S",
		"redis+sentinel://a/main?sentinel_password=S&password=S", "server=db;Pwd=S", "postgres://app:é@db?password=S@S",
		"postgres://db/shop?oauth_client_id=a&oauth_client_secret=S", "host=db oauth_client_secret = S",
		"host=db scram_client_key=S", "host=db scram_server_key=S", "postgres://db?sslkey=a&sslpassword=S",
		"mysql://db/shop?password2=S", "redis://cache?auth=S", "http=https://gate/?access_token=S",
	} {

		if got := mask(arg); len(got) != len(arg) || strings.Contains(got, "S") {
			t.Errorf("%q becomes %q", arg, got)
		}
	}
	for _, arg := range []string{
		"", "billing", "--engine=postgres://db:5432/shop", "ann@example.com", "--schedule=@daily", "a=b",
		"password", "password=", "host=db sslkey=/etc/app.key require_auth=md5",
	} {
		if got := mask(arg); got != arg {
			t.Errorf("%q becomes %q", arg, got)
		}
	}
}
