// Package s3gate guards an object in an S3 store by conditional writes: a put
// takes effect only if the object is still the one that was judged.
//
// The guarded object is an envelope: a short header with the marks, a blank
// line, and the payload. The mark must be part of these bytes, for a store
// compares ETags, and an ETag says nothing of metadata or of another object.
// Each version has a random name in it, so no two have one ETag, and a put that
// was delayed for however long cannot take effect once a newer token has armed
// the gate. Readers take the payload with [Read] or [Payload]; in any other
// language, it is what follows the first blank line.
//
// A [Prefix] guards many objects by one, which names where they are.
//
// The gate knows no client library: it is given a [Store]. Package miniostore
// makes one of minio-go, package awsstore of aws-sdk-go-v2. This package imports
// package fence and no other public package of ours. Start reading at [New], then [Gate.Do];
// how a lost answer is settled is in replace.go, and why a sweep harms nobody at
// [Prefix].
package s3gate
