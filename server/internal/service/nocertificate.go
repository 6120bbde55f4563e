package service

import (
	"context"

	"holdfast/driver"
	"holdfast/internal/node/policy"
	"holdfast/server/internal/auth"
	"holdfast/server/internal/node"
)

const needsPolicy = "a client certificate is required while the cluster has no access policy"

// AdmitWithoutCertificate returns nil if callers that have no client certificate may
// be served, which requires an access policy.
func (s *Service) AdmitWithoutCertificate(ctx context.Context) error {
	if s.node.Policy().Policy == nil {
		s.syncPolicy(ctx)
	}
	switch {
	case s.node.Policy().Policy != nil:
		return nil
	case !s.node.Status().Ready: // a policy may be in the part of the log that this member lacks
		return Refuse(driver.Unavailable, "this member is not ready")
	}
	return Refuse(driver.Denied, needsPolicy)
}

// admitWithoutCertificate is the part of [Call.Admit] for callers without a certificate.
// It disconnects them if the policy is removed before ctx ends.
func (c *Call) admitWithoutCertificate(ctx context.Context, r rule) error {
	if err := c.s.AdmitWithoutCertificate(ctx); err != nil || r == audited { // the removal itself must be answered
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
		abort()
	}(c.read.abort)
	return nil
}

// lockedOut is the access of a caller without a certificate while there is no policy.
func (s *Service) lockedOut(applied *node.AppliedPolicy) *access {
	return &access{Subject: auth.Subject{Identity: policy.Nobody, Credential: needsPolicy}, applied: applied, usage: s.usageOf(policy.Nobody.ID)}
}
