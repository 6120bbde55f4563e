package pgruns

import "testing"

func TestDifferingSchemas(t *testing.T) {
	const usual = `"$user", public`
	for _, c := range []struct{ run, own, want string }{
		{"", "prod", " "},
		{usual, usual, " "},
		{"staging", usual, "staging public"},
		{usual + roleMark + "shop", usual + roleMark + "a, b", "shop a, b"},
		{usual + roleMark + "shop", usual + roleMark + "shop", " "},
		{usual, usual + roleMark + "shop", " "}, // a released client's run, or a second role
		{usual + roleMark + "shop", usual, " "},
		{usual + roleMark + "shop", "shop, public", " "},
		{usual + roleMark + "shop", "staging", "shop staging"},
		{`"$user"` + roleMark + "shop", `"$user"`, " "},
	} {
		if run, own := differingSchemas(c.run, c.own); run+" "+own != c.want {
			t.Errorf("%s and %s: got %q and %q, want %q", c.run, c.own, run, own, c.want)
		}
	}
}
