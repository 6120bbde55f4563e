// Package idempotency implements the receiving side of
// [holdfast.Grant.IdempotencyKey]. [Once] is net/http middleware that runs a request
// once per key and replays the first response to repeats.
//
// Use it for external effects that a fencing token cannot guard, such as a payment or
// an email. For a resource that you control, prefer a gate, which also stops a stale
// holder from performing different operations. See docs/guides/no-gate.md.
package idempotency
