package s3gate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"
	"unicode/utf8"

	"holdfast/fence"
)

// Limits of a guarded prefix: each write and each raise of the mark sends its
// manifest, with some 200 bytes an object.
const (
	// MaxObjects is how many objects a prefix may hold.
	MaxObjects = 10_000
	// MaxName is the longest name of an object, in bytes.
	MaxName = 1024
)

// A Prefix guards any number of objects for one lock. They change together, or
// not at all. Its methods may be called by several goroutines at once. It needs
// no closing.
//
// One object, the manifest, is guarded as by a [Gate], and says which objects
// there are and where their bodies are; it is the only thing that readers trust.
// A body is put at a key that is never used again, so a late one overwrites
// nothing, and nobody sees it before the manifest names it. What holds:
//
//  1. A manifest that names a new body is put with the token in whose name the
//     body was made, and that token is in the body's key.
//  2. A body that a manifest has ceased to name is never named again.
//
// So a body that is not named, and whose token is below the mark, is garbage for
// ever: [Prefix.Sweep] needs no clock to know it.
type Prefix struct{ gate *Gate }

// NewPrefix opens the gate of a prefix: c.Key is the key of its manifest, and
// begins the keys of all its bodies. It returns the errors of [New], and one that
// wraps [fence.ErrRecord] if the object there is guarded, and is no manifest.
func NewPrefix(ctx context.Context, c Config) (*Prefix, error) {
	if c.Adopt {
		return nil, fmt.Errorf("%w: s3gate: Adopt is for a single object: put into a prefix what it shall hold", fence.ErrMalformed)
	}
	g, err := New(ctx, c)
	if err != nil {
		return nil, err
	}
	v, err := g.loadBounded(ctx)
	if err == nil {
		_, err = contentsOf(g.store, g.key, v.envelope)
	}
	if err != nil {
		return nil, err
	}
	return &Prefix{g}, nil
}

// Name returns the gate's name.
func (p *Prefix) Name() string { return p.gate.Name() }

// Lock returns the lock that the gate is for.
func (p *Prefix) Lock() string { return p.gate.Lock() }

// Refusals returns how many tokens this gate value has refused, by kind.
func (p *Prefix) Refusals() map[fence.Kind]uint64 { return p.gate.Refusals() }

// Arm raises the mark to t; see [Gate.Arm].
func (p *Prefix) Arm(ctx context.Context, t fence.Token) error { return p.gate.Arm(ctx, t) }

// Show returns what the gate remembers; see [Gate.Show].
func (p *Prefix) Show(ctx context.Context) (fence.State, error) { return p.gate.Show(ctx) }

// Move makes another domain the active one; see [Gate.Move].
func (p *Prefix) Move(ctx context.Context, m fence.Move) error { return p.gate.Move(ctx, m) }

// Do changes objects of the prefix if t is not stale. It
//
//  1. arms the gate with t if it is not armed yet;
//  2. calls fn with a Batch, which puts bodies where nobody sees them yet;
//  3. judges t again and puts the manifest that names them.
//
// fn may take long, and may be stopped: it holds nobody up. If fn asked for the
// old contents, and these changed before step 3 (with the same token), Do returns
// an error that wraps [ErrChanged]; call it again. If it did not, its changes are
// made to what the prefix holds by then.
//
// After an error nothing has changed, except after [ErrOutcomeUnknown]. Errors are
// those of [Gate.Do], and [fence.ErrMalformed] if the prefix would have more than
// [MaxObjects].
func (p *Prefix) Do(ctx context.Context, t fence.Token, fn func(context.Context, *Batch) error) error {
	if fn == nil {
		return errors.New("s3gate: Do needs a function that writes")
	}
	was, err := p.gate.begin(ctx, t)
	if err != nil {
		return err
	}
	old, err := contentsOf(p.gate.store, p.gate.key, was.envelope)
	if err != nil {
		return err
	}
	b := &Batch{gate: p.gate, token: t, old: old, origin: was.origin, next: map[string]*body{}}
	defer b.close() // also when fn panics
	if err := fn(ctx, b); err != nil {
		b.discard(ctx)
		return err
	}
	if !b.close() {
		return nil
	}
	err = p.gate.finish(ctx, t, was, b.onto)
	if errors.Is(err, fence.ErrRefused) || errors.Is(err, ErrChanged) {
		b.discard(ctx) // no manifest that names them is under way
	}
	return err
}

// A Batch is a change of a prefix in the making. It is valid until the function
// that it was given to returns. Its methods may be called by several goroutines
// at once.
type Batch struct {
	gate   *Gate
	token  fence.Token
	old    *Contents
	origin string // of the manifest that old is from

	mu     sync.Mutex
	closed bool
	asked  bool // Old was called
	made   []string
	next   map[string]*body // nil: to be deleted
}

// Old returns what the prefix holds now, without the changes of b.
func (b *Batch) Old() *Contents {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked = true
	return b.old
}

// Put gives the object of this name a new body, of up to [MaxObject] bytes. When
// it returns nil, the store has the body; readers see it when Do has returned.
func (b *Batch) Put(ctx context.Context, name string, content []byte) error {
	if len(content) > MaxObject {
		return fmt.Errorf("%w: object %q has %d bytes: at most %d; for a larger one call Place", fence.ErrMalformed, name, len(content), MaxObject)
	}
	key, err := b.reserve(name)
	if err != nil {
		return err
	}
	if err := b.gate.upload(ctx, b.gate.key+key, content); err != nil {
		return err
	}
	return b.name(name, &body{key, int64(len(content))})
}

// Place is Put for a body that the caller uploads with a client of its own, in
// parts if it likes, and of any size: to the key that Place returns, and before
// the function of Do returns. Nobody checks that it did.
func (b *Batch) Place(name string, size int64) (key string, err error) {
	if size < 0 {
		return "", fmt.Errorf("%w: object %q has a size of %d bytes", fence.ErrMalformed, name, size)
	}
	key, err = b.reserve(name)
	if err != nil {
		return "", err
	}
	return b.gate.key + key, b.name(name, &body{key, size})
}

// Delete removes the object of this name, if there is one.
func (b *Batch) Delete(name string) error { return b.name(name, nil) }

// reserve returns a key that no body ever had, without the manifest's.
func (b *Batch) reserve(name string) (string, error) {
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return "", fmt.Errorf("%w: %.80q cannot name an object: want 1–%d bytes of UTF-8", fence.ErrMalformed, name, MaxName)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return "", ErrUpdateClosed
	}
	key := fmt.Sprintf("%s%s/%d/%d/%s", bodies, b.token.Domain, b.token.Slot, b.token.Number, rand.Text())
	b.made = append(b.made, key)
	return key, nil
}

func (b *Batch) name(name string, at *body) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return ErrUpdateClosed
	}
	b.next[name] = at
	return nil
}

// onto returns the manifest with the changes of b.
func (b *Batch) onto(now envelope) (envelope, error) {
	if b.asked && now.origin != b.origin {
		return now, ErrChanged
	}
	c, err := contentsOf(b.gate.store, b.gate.key, now)
	if err != nil {
		return now, err
	}
	for name, at := range b.next {
		if at == nil {
			delete(c.manifest.Objects, name)
		} else {
			c.manifest.Objects[name] = *at
		}
	}
	payload, err := c.manifest.encode()
	if err != nil {
		return now, fmt.Errorf("gate %s: %w", b.gate.guard.Gate, err)
	}
	return now.holding(payload), nil
}

// close ends the use of b and reports whether there is anything to change.
func (b *Batch) close() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return len(b.next) > 0
}

// discard removes the bodies of a batch that no manifest will name. What it does
// not get done is left to [Prefix.Sweep].
func (b *Batch) discard(ctx context.Context) {
	b.close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, key := range b.made {
		if b.gate.store.Delete(ctx, b.gate.key+key) != nil {
			return
		}
	}
}

// upload puts a body at a key that nobody else has: if it is refused, the body is
// there, for the client has sent it twice. After answers that settle nothing it
// puts it again, for as long as the gate's bound.
func (g *Gate) upload(ctx context.Context, key string, content []byte) error {
	var bounded context.Context
	for w := newWait(); ; {
		err := g.store.Put(ctx, key, content, "")
		switch answerOf(err) {
		case done, refused:
			return nil
		case failed:
			return fmt.Errorf("gate %s: cannot write body %q: %w", g.guard.Gate, key, err)
		}
		if bounded == nil {
			var cancel context.CancelFunc
			bounded, cancel = context.WithTimeout(ctx, g.bound)
			defer cancel()
		}
		if w.wait(bounded) != nil {
			return fmt.Errorf("gate %s: the store does not take body %q: %w", g.guard.Gate, key, errors.Join(context.Cause(bounded), err))
		}
	}
}
