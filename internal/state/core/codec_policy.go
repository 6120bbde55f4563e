package core

import "holdfast/internal/state/policy"

func (x *codec) owner(id *uint64) { x.below(id, policy.MaxID, "owner") }

func (x *codec) actor(a *Actor) {
	x.owner(&a.ID)
	x.u64(&a.Policy)
}

// policyCommand is command for the kinds of access control. An open or put that uses
// the newer fields has its own kind, so that older entries replay as they did.
func (x *codec) policyCommand(kind uint64, c *Command) bool {
	switch kind {
	case kindSetPolicy:
		pass(x, c, func(x *codec, c *SetPolicy) { x.text(&c.Document, x.rest(), "policy") })
	case kindAdopt:
		pass(x, c, func(x *codec, c *Adopt) {
			x.session(&c.Session)
			x.owner(&c.Owner)
		})
	case kindOwnedOpen:
		pass(x, c, func(x *codec, c *Open) {
			x.open(c)
			x.owner(&c.Owner)
		})
	case kindGuardedPut, kindPublishingPut:
		pass(x, c, func(x *codec, c *Put) {
			x.put(c)
			x.flag(&c.Guarded, "guarded")
			x.flag(&c.Operator, "operator")
			x.owner(&c.Owner)
			if kind == kindPublishingPut {
				x.flag(&c.Publish, "publish")
			}
		})
	default:
		if !x.credentialCommand(kind, c) && !x.jobCommand(kind, c) {
			return false
		}
	}
	if x.reading() && kindOf(*c) != kind {
		x.corrupt("a command of kind %d lacks its fields", kind)
	}
	return true
}

// credentialCommand is policyCommand for the kinds of [RotationVersion].
func (x *codec) credentialCommand(kind uint64, c *Command) bool {
	switch kind {
	case kindCredentialOpen:
		pass(x, c, func(x *codec, c *Open) {
			x.open(c)
			x.owner(&c.Owner)
			x.text(&c.Credential, x.rest(), "credential")
		})
	case kindCredentialLease:
		pass(x, c, func(x *codec, c *OpenLease) {
			x.openLease(c)
			x.text(&c.Credential, x.rest(), "credential")
		})
	case kindCredentialAdopt:
		pass(x, c, func(x *codec, c *Adopt) {
			x.session(&c.Session)
			x.owner(&c.Owner)
			x.text(&c.Credential, x.rest(), "credential")
		})
	case kindBindLease:
		pass(x, c, func(x *codec, c *BindLease) {
			x.signed(&c.Lease)
			x.text(&c.Credential, x.rest(), "credential")
			x.actor(&c.Actor)
		})
	case kindExtendLogin:
		pass(x, c, func(x *codec, c *ExtendLogin) {
			x.fixed(c.Token[:])
			x.numbers(&c.Now, &c.Until)
			x.actor(&c.Actor)
		})
	default:
		return false
	}
	return true
}

// policyKind is kindOf for the commands that access control adds or extends.
func policyKind(c Command) uint64 {
	switch c := c.(type) {
	case Open:
		if c.Credential != "" {
			return kindCredentialOpen
		}
		if c.Owner != 0 {
			return kindOwnedOpen
		}
		return kindOpen
	case Put:
		if c.Publish {
			return kindPublishingPut
		}
		if c.Guarded || c.Operator || c.Owner != 0 {
			return kindGuardedPut
		}
		return kindPut
	case SetPolicy:
		return kindSetPolicy
	case Adopt:
		if c.Credential != "" {
			return kindCredentialAdopt
		}
		return kindAdopt
	case OpenLease:
		if c.Credential != "" {
			return kindCredentialLease
		}
		return kindOpenLease
	case BindLease:
		return kindBindLease
	case ExtendLogin:
		return kindExtendLogin
	}
	return jobKind(c)
}

func (x *codec) statePolicy(s *State) {
	if x.format < PolicyVersion {
		return
	}
	x.what, x.nth = "policy", 0
	var document []byte
	if s.policy != nil {
		document = []byte(s.policy.Stored)
	}
	x.u64(&s.policyRevision)
	if x.blob(&document, "policy bytes"); x.reading() {
		if err := s.loadPolicy(string(document)); err != nil {
			x.corrupt("%v", err)
		}
		s.chargeSessions()
	}
}

// policyUsage bounds the encoding of the policy, the sessions' holders and the logins.
func (s *State) policyUsage() (bytes int64) {
	if s.version < PolicyVersion {
		return 0
	}
	if s.policy != nil {
		bytes = int64(len(s.policy.Stored))
	}
	if s.version >= RotationVersion {
		bytes += int64(4 + 12*s.sessions.Len() + 33*len(s.logins.all()))
	}
	return bytes + 16 + 7*int64(s.sessions.Len())
}
