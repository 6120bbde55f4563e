package core

import (
	"fmt"

	"holdfast/internal/state/policy"
)

// A rule is what a refused command ran into. Lanes remember it by number, so
// numbers are only ever added; the text may change, because it is made anew
// for every answer and is no part of the state (invariant 8).
type rule uint8

const (
	_ rule = iota
	ruleSessionLost
	ruleRequestZero
	ruleLaneBusy
	ruleLanes
	ruleName
	ruleValue
	ruleLimitRange
	ruleLimitShared
	ruleLockDelay
	ruleOncePer
	ruleMaxHold
	ruleRetryFailed
	ruleBind
	ruleTTL
	ruleLabel
	ruleHost
	ruleSessionZero
	ruleSessionTaken
	ruleSecret
	ruleSince
	ruleRevokeHow
	ruleRevokeCause
	ruleBy
	ruleMembers
	ruleEpoch
	ruleIncarnation
	ruleVersion
	ruleCounterFull
	ruleLimit
	ruleBusy
	ruleHeldByYou
	ruleClosed
	rulePerSession
	ruleWaiters
	ruleNotHeld
	ruleNotYours
	ruleNoSuchGrant
	ruleNotMarked
	ruleNoLock
	ruleNoValue
	ruleNoSession
	ruleConflict
	ruleStale
	ruleInUse
	ruleNotSuspected
	ruleFalseRetry
	ruleRequestRange
	ruleAudit
	ruleAuditVersion
	ruleRefused
	ruleRefusedVersion
	rulePeriodVersion
	ruleNotClosed
	ruleDelayRuns
	ruleClosedAgain
	ruleDelayUnknown
	rulePolicyVersion
	rulePolicy
	ruleDenied
	rulePublished
	ruleSessionQuota
	ruleLockQuota
	ruleByteQuota
	ruleTTLQuota
	ruleClosingQuota
	ruleJobsVersion
	ruleRunKey
	ruleOnceForAlone
	ruleRemember
	ruleKeyUsed
	ruleNoRun
	ruleStillRunning
	ruleExtendRevoked
	ruleRememberQuota
	ruleSchedulesVersion
	ruleSchedule
	ruleSchedules
	ruleNoJob
	ruleNoFailure
	ruleFailureText
	ruleConfirmVersion
	ruleNotRunning
	ruleArchiveFull
	rulePublish
	ruleEnd // one above the last
)

var rules = [ruleEnd]struct {
	reason Reason
	text   string
}{
	ruleSessionLost:    {SessionLost, "the session does not exist: it ended or expired, which released its locks and cancelled its waiting requests; open a new session"},
	ruleRequestZero:    {Malformed, "request number 0 is invalid: requests on a lane are numbered from 1"},
	ruleLaneBusy:       {Malformed, "the lane's last request is still waiting: cancel it, or use another lane"},
	ruleLanes:          {TooMany, fmt.Sprintf("the session has reached the limit of %d lanes: reuse a lane whose last request has completed", MaxPerSession)},
	ruleName:           {Malformed, fmt.Sprintf("bad lock name: want 1–%d bytes of UTF-8 without control characters", MaxLockName)},
	ruleValue:          {Malformed, fmt.Sprintf("value too long: at most %d bytes", MaxValue)},
	ruleLimitRange:     {Malformed, fmt.Sprintf("limit too high: at most %d permits", MaxPermits)},
	ruleLimitShared:    {Malformed, "shared and limit cannot be combined: a lock has either shared holders or permits"},
	ruleLockDelay:      {Malformed, fmt.Sprintf("bad lock-delay: want 0 – %v", MaxPeriod)},
	ruleOncePer:        {Malformed, fmt.Sprintf("bad once-per: want 0 – %v", MaxPeriod)},
	ruleMaxHold:        {Malformed, fmt.Sprintf("bad maximum hold: want 0 – %v", MaxPeriod)},
	ruleRetryFailed:    {Malformed, "retry-failed needs once-per: set a period"},
	ruleBind:           {Malformed, "only a session can bind a value: specify one"},
	ruleTTL:            {Malformed, fmt.Sprintf("bad TTL: want %v – %v", MinTTL, MaxTTL)},
	ruleLabel:          {Malformed, fmt.Sprintf("bad label: want at most %d bytes of UTF-8 without control characters", MaxLabel)},
	ruleHost:           {Malformed, fmt.Sprintf("bad host: want at most %d bytes of UTF-8 without control characters", MaxLabel)},
	ruleSessionZero:    {Malformed, "session ID must not be 0"},
	ruleSessionTaken:   {Malformed, "the session ID is in use: generate a new one"},
	ruleSecret:         {Malformed, "no secret: a session needs the hash of a secret"},
	ruleSince:          {Malformed, "a suspicion's last-contact clock must not be negative"},
	ruleRevokeHow:      {Malformed, "now and free cannot be combined"},
	ruleRevokeCause:    {Malformed, "bad revocation cause: want operator or maximum hold"},
	ruleBy:             {Malformed, fmt.Sprintf("bad operator name: want at most %d bytes of UTF-8 without control characters", MaxLabel)},
	ruleMembers:        {Malformed, fmt.Sprintf("bad members: want at most %d with distinct IDs other than 0 and texts of at most %d bytes, and at most %d removed IDs", maxMembers, maxMemberText, maxRemoved)},
	ruleEpoch:          {Malformed, fmt.Sprintf("bad epoch: want one above the present epoch and at most %d", MaxEpoch)},
	ruleIncarnation:    {Malformed, "bad incarnation: want a new one, not 0"},
	ruleVersion:        {Conflict, "the cluster version cannot be lowered"},
	ruleCounterFull:    {CounterFull, "this epoch has no grant numbers left: an operator must raise the epoch"},
	ruleLimit:          {LimitMismatch, "the lock is in use with limit %d: use that limit, or wait until it has no holders or waiters"},
	ruleBusy:           {Busy, "the lock is held"},
	ruleHeldByYou:      {HeldByYou, "the lock is already held by this session: locks are not reentrant"},
	ruleClosed:         {Closed, "the lock is temporarily closed"},
	rulePerSession:     {TooMany, fmt.Sprintf("the session has reached the limit of %d grants, waiting requests and bound values: release some, or open another session", MaxPerSession)},
	ruleWaiters:        {TooMany, fmt.Sprintf("the lock has reached the limit of %d waiters: try again later", MaxWaiters)},
	ruleNotHeld:        {NotHeld, "the grant does not currently hold this lock"},
	ruleNotYours:       {NotHeld, "the grant belongs to another session"},
	ruleNoSuchGrant:    {NoSuchGrant, "grant %d was never issued: the latest number is %d"},
	ruleNotMarked:      {Conflict, "the grant is not marked as revoked: nothing to free"},
	ruleNoLock:         {NotFound, "no such lock"},
	ruleNoValue:        {NotFound, "the lock has no value"},
	ruleNoSession:      {NotFound, "no such session"},
	ruleConflict:       {Conflict, "the value's modify revision does not match: read it again and retry"},
	ruleStale:          {Stale, "the token is not the lock's current token"},
	ruleInUse:          {InUse, "the lock has holders or waiters: only a free lock can be deleted"},
	ruleFalseRetry:     {Malformed, "request %d on lane %d was %s: repeat it unchanged; %s"},
	ruleRequestRange:   {Malformed, fmt.Sprintf("request number %%d on lane %%d is too high: want 1 … %d, one higher for each new request on the lane", uint64(MaxRequest))},
	ruleNotSuspected:   {Conflict, "the suspicion is out of date: the session was renewed or suspected again"},
	ruleAudit:          {Malformed, fmt.Sprintf("bad audit record: want a call, a count, an outcome (or a command before it) and texts of at most %d bytes without control characters", MaxLabel)},
	ruleAuditVersion:   {TooNew, fmt.Sprintf("audit records need cluster version %d", auditVersion)},
	ruleRefused:        {Malformed, fmt.Sprintf("bad refused token: want an ID, a kind, a count, valid tokens, and texts of at most %d bytes without control characters", MaxLabel)},
	ruleRefusedVersion: {TooNew, fmt.Sprintf("refused tokens need cluster version %d", refusedVersion)},
	rulePeriodVersion:  {TooNew, fmt.Sprintf("reopening a lock needs cluster version %d", periodVersion)},
	ruleNotClosed:      {NotFound, "not closed, so there is nothing to reopen"},
	ruleDelayRuns:      {Closed, "closed by a lock-delay, which cannot be shortened because the last holder may still be running"},
	ruleClosedAgain:    {Conflict, "closed again in the meantime: check the lock and retry"},
	ruleDelayUnknown:   {Conflict, "closed by an older release, which did not record whether a lock-delay is running: state the job's lock-delay with --lock-delay, 0 if it has none"},
	rulePolicyVersion:  {TooNew, fmt.Sprintf("access control needs cluster version %d", PolicyVersion)},
	rulePolicy:         {Malformed, "invalid policy: %v"},
	ruleDenied:         {Denied, "permission denied: the access policy does not give the identity this right"},
	rulePublished:      {Denied, "the value was published with a grant: only its holder, with the fencing token, or an operator with a credential can change it"},
	ruleSessionQuota:   {TooMany, quotaText(policy.Sessions, "end a session or lease")},
	ruleLockQuota:      {TooMany, quotaText(policy.Locks, "release a lock")},
	ruleByteQuota:      {TooMany, quotaText(policy.StoredBytes, "have an operator clear old runs (holdfast job clear), or delete values or keys")},
	ruleTTLQuota:       {TooMany, quotaText(policy.MaxTTL, "use a shorter TTL")},
	ruleClosingQuota:   {TooMany, quotaText(policy.MaxClosing, "use a shorter once-per period or lock-delay")},
	ruleJobsVersion:    {TooNew, fmt.Sprintf("once-for and extending a session need cluster version %d", JobsVersion)},
	ruleRunKey:         {Malformed, fmt.Sprintf("bad once-for key: want 1–%d bytes of UTF-8 without control characters", MaxRunKey)},
	ruleOnceForAlone:   {Malformed, "once-for cannot be combined with once-per, shared or limit"},
	ruleRemember:       {Malformed, fmt.Sprintf("bad time to remember a run: want %v – %v", MinRemember, MaxPeriod)},
	ruleKeyUsed:        {Closed, "the key has already run"},
	ruleNoRun:          {NotFound, "no run of key %q is remembered"},
	ruleStillRunning:   {Conflict, "key %q is still running: wait for its end, or revoke its grant"},
	ruleExtendRevoked:  {NotHeld, "the session holds a revoked grant, so its TTL cannot be raised: release that grant"},
	ruleRememberQuota:  {TooMany, quotaText(policy.MaxRemember, "set remember, which defaults to 45 days, to a shorter time")},

	ruleSchedulesVersion: {TooNew, fmt.Sprintf("managing jobs needs cluster version %d", SchedulesVersion)},
	ruleSchedule:         {Malformed, "bad schedule: want either a cron expression or an interval"},
	ruleSchedules:        {TooMany, fmt.Sprintf("%d jobs are declared, which is the limit: retire one", maxSchedules)},
	ruleNoJob:            {NotFound, "no job %q: it has no schedule and no runs"},
	ruleNoFailure:        {NotFound, "key %q is not among the job's failed keys"},
	ruleFailureText:      {Malformed, fmt.Sprintf("bad label, host or reason: want at most %d bytes of UTF-8 without control characters", MaxLabel)},

	ruleConfirmVersion: {TooNew, fmt.Sprintf("this kind of run or schedule needs cluster version %d", ConfirmVersion)},
	ruleNotRunning:     {NotHeld, "the grant has ended or is revoked, or it has no run: do not start the work"},

	rulePublish: {Malformed, "a published value needs a token, and cannot be bound to a session"},
	ruleArchiveFull: {TooMany, "the cluster has no room to remember another key of this lock: set remember, which defaults to 45 days, " +
		"to a shorter time, and free old keys with holdfast job clear"},
}

// refusal is what is remembered of a refused request.
type refusal struct {
	rule     rule
	lock     string
	holder   *Holder
	waiters  int
	opensAt  Clock
	revision Revision
	limit    uint32 // ruleLimit: the limit in force
	run      *Run   // ruleKeyUsed
}

// public returns r as it is told; the caller owns it.
func (r *refusal) public() *Refusal {
	about := rules[r.rule]
	p := &Refusal{
		Reason: about.reason, Msg: about.text, Lock: r.lock,
		Waiters: r.waiters, OpensAt: r.opensAt, Revision: r.revision, Run: r.run,
	}
	if r.rule == ruleLimit {
		p.Msg = fmt.Sprintf(about.text, r.limit)
		p.LimitInUse = r.limit
	}
	if r.holder != nil {
		h := *r.holder
		p.Holder = &h
	}
	return p
}

// refused is the answer that carries r.
func (r *refusal) refused() Result { return Result{Status: Refused, Refusal: r.public()} }

// saying is the answer that carries r, whose text has blanks to be filled in.
// Such a refusal is not remembered by any lane.
func (r *refusal) saying(args ...any) Result {
	p := r.public()
	p.Msg = fmt.Sprintf(p.Msg, args...)
	return Result{Status: Refused, Refusal: p}
}

// refuse is the answer to a command that broke a rule, when nothing more is
// to be said.
func refuse(k rule) Result { return (&refusal{rule: k}).refused() }

// about returns a refusal by rule k with what the state says of the lock.
func (s *State) about(k rule, l *lock) *refusal {
	r := &refusal{rule: k, lock: l.name, waiters: int(l.waiters)}
	if l.closed() {
		r.opensAt = l.opensAt
	}
	if g, ok := s.firstHolder(l.name); ok {
		r.holder = s.holder(g)
	}
	return r
}

// holder returns what people are told of the holder of g.
func (s *State) holder(g *grant) *Holder {
	h := &Holder{Grant: g.Grant}
	if who, ok := s.session(g.Session); ok {
		h.Label, h.Host = who.who.label, who.who.host
	}
	return h
}
