package auth

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/policy"
)

// Subject is who a caller is under a policy.
type Subject struct {
	Identity *policy.Identity
	// Credential says what identified the caller, or why nothing did.
	Credential string
	// LeaseOwner is the identity whose leases the caller may renew. An expired login
	// still has one, because some etcd clients never log in again for a keepalive.
	LeaseOwner  policy.ID
	certificate bool
}

// Resolve identifies a caller whose call began at a time. A token that is presented
// decides alone, so that a wrong one is not hidden by a certificate. It reads no file.
func (a *Authenticator) Resolve(p *policy.Policy, c Caller, began time.Time) Subject {
	is := func(who *policy.Identity, credential, otherwise string) Subject {
		if who == policy.Nobody {
			credential = otherwise
		}
		return Subject{Identity: who, Credential: credential, LeaseOwner: who.ID}
	}
	if credential := a.ServerCredential(c); credential != "" {
		return is(policy.ServerOperator, credential, "")
	}
	if c.clear {
		return is(policy.Nobody, "", "the token was ignored because it crossed the network without TLS")
	}
	if who, expires := openLogin(p, c.Login); who != policy.Nobody {
		if began.After(expires) {
			return Subject{Identity: policy.Nobody, Credential: "the login has expired", LeaseOwner: who.ID}
		}
		return is(who, "password", "")
	}
	if c.HasToken() {
		return is(p.ByToken(c.TokenSum), "token", "the token is not in the access policy")
	}
	otherwise := "no credential was presented"
	if c.NoCertificate { // anonymous would open the cluster to the whole network
		return is(policy.Nobody, "", otherwise)
	}
	for _, name := range c.CertNames {
		if who := p.ByCertificate(name); who != policy.Nobody {
			return Subject{who, "certificate " + name, who.ID, true}
		}
		otherwise = "the certificate's names are not in the access policy"
	}
	return is(p.ByName(policy.Anonymous), "none", otherwise)
}

// HasToken reports whether the caller presented a token.
func (c Caller) HasToken() bool { return c.TokenSum != policy.Digest{} }

// ServerCredential names the caller's operator credential from this server's
// configuration, as of the last reload. It returns "" if there is none.
func (a *Authenticator) ServerCredential(c Caller) string {
	if name := a.tokenName(c.TokenSum); name != "" {
		return "token " + name
	}
	for _, name := range a.cfg.CertNames {
		if slices.Contains(c.CertNames, name) {
			return "certificate " + name
		}
	}
	return ""
}

// Generation changes when the operator tokens do.
func (a *Authenticator) Generation() uint64 { return a.generation.Load() }

// VerifiesCertificates reports whether clients can be identified by certificate.
func (a *Authenticator) VerifiesCertificates() bool { return a.cfg.ClientCAs != nil }

// Confirm repeats the checks of an operator's credential, and names it for the audit.
func (a *Authenticator) Confirm(c Caller, s Subject) (credential string, err error) {
	if c.Forwarded || s.Identity == policy.ServerOperator {
		return a.Operator(c)
	}
	if s.certificate {
		if err := a.verify(c.chain); err != nil {
			return "", fmt.Errorf("the %s is no longer valid: %w; reconnect with a valid one", s.Credential, err)
		}
	}
	return fmt.Sprintf("identity %s (%s)", s.Identity.Name, s.Credential), nil
}
