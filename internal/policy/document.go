// Package policy compiles an access policy and answers what an identity may do.
// Replicas compile the same document to the same decisions, so changing a decision
// or a validation rule needs a new cluster version.
package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Document is a policy as it is stored, in JSON. Its secrets are hashed.
type Document struct {
	Roles      map[string][]Rule       `json:"roles"`
	Identities map[string]IdentitySpec `json:"identities"`
}

// Rule grants rights on prefixes of lock names and of etcd keys.
type Rule struct {
	Allow []string `json:"allow"`
	Locks []string `json:"locks,omitempty"`
	Keys  []string `json:"keys,omitempty"`
}

// Extension names a feature of the document that cluster version 5 lacks, or is "".
func (d Document) Extension() string {
	for _, role := range slices.Sorted(maps.Keys(d.Roles)) {
		for _, rule := range d.Roles[role] {
			for _, prefix := range slices.Concat(rule.Locks, rule.Keys) {
				if prefix != Everything && strings.HasSuffix(prefix, Everything) {
					return fmt.Sprintf("the plain prefix %.64q of role %q", prefix, role)
				}
			}
		}
	}
	return ""
}

// IdentitySpec lists an identity's roles, credentials and quotas.
type IdentitySpec struct {
	Roles        []string         `json:"roles,omitempty"`
	Certificates []string         `json:"certificates,omitempty"`
	Tokens       []string         `json:"tokens,omitempty"`
	Password     string           `json:"password,omitempty"`
	Quotas       map[string]int64 `json:"quotas,omitempty"`
}

// Everything is the prefix that covers all names.
const Everything = "*"

// Anonymous names the identity of callers without a credential, if it is defined.
const Anonymous = "anonymous"

// Right is something that a rule allows.
type Right uint8

// The rights. Each includes Read, Operate includes all, and on keys Write includes Lock.
const (
	Read Right = iota
	Lock
	Write
	Operate
	rightCount
)

var rightNames = []string{"read", "lock", "write", "operate"}

// String returns the right's name in a policy file.
func (r Right) String() string { return rightNames[r] }

// ParseRight is the inverse of [Right.String].
func ParseRight(name string) (Right, error) { return parseName[Right]("right", rightNames, name) }

// Quota is a resource that can be limited per identity.
type Quota uint8

// The quotas. MaxTTL and MaxClosing are in nanoseconds.
const (
	Sessions Quota = iota
	Locks
	StoredBytes
	Watches
	RequestRate
	MaxTTL
	MaxClosing
	QuotaCount
)

var quotaNames = []string{"sessions", "locks", "stored-bytes", "watches", "requests-per-second", "max-ttl", "max-closing"}

// String returns the quota's name in a policy file.
func (q Quota) String() string { return quotaNames[q] }

// IsDuration reports whether the quota limits a length of time.
func (q Quota) IsDuration() bool { return q == MaxTTL || q == MaxClosing }

// ParseQuota is the inverse of [Quota.String].
func ParseQuota(name string) (Quota, error) { return parseName[Quota]("quota", quotaNames, name) }

func parseName[T ~uint8](kind string, names []string, name string) (T, error) {
	if i := slices.Index(names, name); i >= 0 {
		return T(i), nil
	}
	return 0, fmt.Errorf("unknown %s %.64q: want one of %s", kind, name, strings.Join(names, ", "))
}
