package service

import (
	"context"

	"holdfast/internal/driver"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/node"
	"holdfast/internal/state/policy"
)

// DeniesNetwork returns why this member, which other machines can reach, serves none of
// them, or "".
func (s *Service) DeniesNetwork() string {
	if s.cfg.Exposed && s.node.Policy().Policy == nil {
		return auth.OpenToAnyone
	}
	return ""
}

// AdmitUnderPolicy returns nil if a caller that needs an access policy may be served.
func (s *Service) AdmitUnderPolicy(ctx context.Context, caller auth.Caller) error {
	if s.node.Policy().Policy == nil {
		s.syncPolicy(ctx)
	}
	if s.node.Policy().Policy != nil {
		return nil
	}
	if caller.HasToken() {
		s.cfg.Auth.Reload() // it may be a new operator's
	}
	reason := s.cfg.Auth.NeedsPolicy(caller)
	switch {
	case reason == "":
		return nil
	case !s.node.Status().Ready: // a policy may be in the part of the log that this member lacks
		return Refuse(driver.Unavailable, "this member is not ready")
	}
	return Deny(driver.NotOperator, "%s", reason)
}

// admitUnderPolicy is the part of [Call.Admit] for callers that need a policy.
// It disconnects them if the policy is removed before ctx ends.
func (c *Call) admitUnderPolicy(ctx context.Context, r rule) error {
	if err := c.s.AdmitUnderPolicy(ctx, c.caller); err != nil || r == audited { // the removal itself must be answered
		return err
	}
	go func(abort func()) {
		for p := c.s.node.Policy(); p.Policy != nil; p = c.s.node.Policy() {
			select {
			case <-p.Replaced:
			case <-ctx.Done():
				return
			}
		}
		if c.s.cfg.Auth.NeedsPolicy(c.caller) != "" {
			abort()
		}
	}(c.read.abort)
	return nil
}

// lockedOut is the access of a caller that needs a policy while there is none.
func (s *Service) lockedOut(applied *node.AppliedPolicy, reason string) *access {
	return &access{Subject: auth.Subject{Identity: policy.Nobody, Credential: reason}, applied: applied, usage: s.usageOf(policy.Nobody.ID)}
}
