package service

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/fence/sequencer"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/keyspace"
	"holdfast/internal/state/policy"
)

// SequencerTTL is how long a signed token can arm a gate.
const SequencerTTL = 10 * time.Minute

// SignToken signs a token after a quorum confirmed that the caller's session holds it.
func (c *Call) SignToken(ctx context.Context, id core.SessionID, secret Secret, token, audience string) (string, error) {
	sign, err := c.s.signer(audience)
	if err != nil {
		return "", err
	}
	_, t, err := c.checkHolder(ctx, id, secret, token)
	if err == nil {
		err = c.check(onLock(policy.Lock, t.Lock))
	}
	if err != nil {
		return "", err
	}
	return sign(t)
}

// checkHolder returns a confirmed state in which the caller's session holds a token.
func (c *Call) checkHolder(ctx context.Context, id core.SessionID, secret Secret, token string) (*core.State, fence.Token, error) {
	t, err := fence.ParseToken(token)
	if err != nil {
		return nil, t, Invalid("token: %v", err)
	}
	if err := c.checkOwner(ctx, id, secret, false); err != nil {
		return nil, t, err
	}
	state, now, err := c.s.snapshot(ctx, false)
	if err != nil {
		return nil, t, err
	}
	if h, ok := state.Bearer(t.Lock, t.Number, id); !ok || now.Token(&h.Grant) != t {
		err = notHolder(id, t)
	}
	return state, t, err
}

func notHolder(id core.SessionID, t fence.Token) error {
	e := Refuse(driver.NotHeld, "session %d holds no grant with token %s: only the current holder may do this", id, t)
	e.Lock = t.Lock
	return e
}

// signer returns a function that signs any token for an audience.
func (s *Service) signer(audience string) (func(fence.Token) (string, error), error) {
	signer := s.cfg.Keys.Current().Signer
	if signer == nil {
		return nil, Refuse(driver.Unsupported, "token signing is not configured: start every member with --sequencer-key FILE")
	}
	if err := sequencer.ValidateAudience(audience); err != nil {
		return nil, Invalid("audience: %v", err)
	}
	return func(t fence.Token) (string, error) {
		now := time.Now()
		text, err := signer.Sign(sequencer.Claims{Token: t, Audience: audience, Issued: now, Expires: now.Add(SequencerTTL)})
		if err == nil {
			s.metrics.signed.Inc()
		}
		return text, err
	}, nil
}

// TokenCheck is the result of [Call.CheckToken].
type TokenCheck struct {
	State                 string // current, ended, foreign or untrusted
	Token, Audience, Note string
	Expired               bool
	Holder                *core.HolderView // if current
	Info                  ReadInfo
}

// CheckToken reports whether a plain or signed token belongs to a current holder.
func (c *Call) CheckToken(ctx context.Context, text string) (out TokenCheck, err error) {
	t, err := fence.ParseToken(text)
	if err != nil && strings.Count(text, ".") == 2 { // a plain token has more dots
		var claims sequencer.Claims
		claims, err = (&sequencer.Verifier{Keys: c.s.cfg.Keys.Current().Public}).Claims(ctx, text)
		t, out.Audience = claims.Token, claims.Audience
	}
	if errors.Is(err, fence.ErrUntrusted) {
		out.State, out.Note = "untrusted", err.Error()
		return out, nil
	}
	out.Expired, t.Expired = t.Expired, false
	n := onLock(policy.Read, t.Lock)
	if span, ok := keyspace.SpanOfLock(t.Lock); ok && t.Domain == c.s.now().ofKeys().Domain {
		n = onKeys(policy.Read, span)
	}
	out.Info, err = c.queryAs(ctx, n, c.s.pools.lookups, false, require(err == nil, "token: %v", err), func(s *core.State, now Moment) int {
		out.Token = t.String()
		switch h, ok := s.Bearer(t.Lock, t.Number, 0); {
		case t.Domain == now.ofKeys().Domain:
			out.State, out.Note, out.Holder = checkKeyToken(s, now, t)
		case t.Domain != now.Domain:
			out.State, out.Note = "foreign", fmt.Sprintf("it is from another lock service: this service's domain is %s", now.Domain)
		case ok && now.Token(&h.Grant) == t:
			out.State, out.Holder = "current", &h
		case t.Number > s.LastNumber():
			out.State, out.Note = "foreign", "this service never issued it: it is forged, or two services share one domain"
		default:
			out.State, out.Note = "ended", "the lock is not held now"
			if l, _ := s.Lock(t.Lock, 0); len(l.Holders) > 0 {
				out.Note = fmt.Sprintf("the lock is held with token number %d now", l.Holders[0].Generation)
			}
		}
		return 0
	})
	if out.Holder != nil {
		out.Info.Domain = t.Domain // that of the holder's token
	}
	return out, err
}
