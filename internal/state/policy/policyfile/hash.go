package policyfile

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"holdfast/internal/base/input"
	"holdfast/internal/base/lazyregexp"
	"holdfast/internal/state/policy"
)

// A token has no colon, because a client's token file may read NAME:TOKEN.
var validToken = lazyregexp.New(`^[!-9;-~]{16,512}$`)

// maxMoved bounds the passwords of other identities with which one is compared.
const maxMoved = 8

func hashToken(token string) (string, error) {
	if input.IsQuoted(token) {
		token = input.Clean(token) // as the server does with a caller's token
	}
	switch {
	case token == policy.HashToken(""):
		return "", errors.New("a token hash is that of the empty string")
	case strings.HasPrefix(token, policy.TokenScheme):
		return token, nil
	case validToken().MatchString(token) && token[0] != '#':
		return policy.HashToken(token), nil
	case referenceIn(token) != "":
		return "", errors.New("a token " + referenceIn(token))
	}
	return "", errors.New("a token must have 16 to 512 ASCII characters without spaces, colons or a leading #, as from 'openssl rand -hex 32'")
}

// GivenHashes returns the tokens of an identity that the file gives as hashes.
func (d *Draft) GivenHashes(identity string) (sums []policy.Digest) {
	for _, token := range d.file.Identities[identity].Tokens {
		if sum, err := policy.ParseToken(input.Trim(token)); err == nil {
			sums = append(sums, sum)
		}
	}
	return sums
}

func isHashed(password string) bool { return strings.HasPrefix(password, policy.PasswordScheme) }

// matching returns the hash, among some, that is of a password, or "".
func matching(password string, hashes []string) string {
	for _, text := range hashes {
		if hash, err := policy.ParsePassword(text); err == nil {
			if key, err := hash.Derive(password); err == nil && sha256.Sum256(key) == hash.Verifier {
				return text
			}
		}
	}
	return ""
}

func newHash(password string) (string, error) {
	p := policy.Password{Iterations: policy.Iterations}
	rand.Read(p.Salt[:]) // never fails
	key, err := p.Derive(password)
	p.Verifier = sha256.Sum256(key)
	return p.String(), err
}

// HashOptions controls the hashing of passwords.
type HashOptions struct {
	Workers int // at least 1
	// Progress, if set, is called at the start and as the work proceeds, one call at a time.
	Progress func(done, total int)
}

// plainPassword is a password of the file that needs a hash.
type plainPassword struct {
	identity, text string
	second         bool
	hash           string
}

// Finish checks the draft and hashes its passwords. A password that the previous policy,
// which may be nil, already has keeps its hash, so that its logins stay valid. That
// holds also if its identity is renamed. Any other password gets a new salt.
func (d *Draft) Finish(ctx context.Context, previous *policy.Policy, o HashOptions) (*policy.Policy, error) {
	if _, err := d.Check(previous); err != nil {
		return nil, err
	}
	doc, before := d.Outline.Document, identitiesOf(previous)
	doc.Identities = maps.Clone(doc.Identities)
	var plain []*plainPassword
	for _, name := range slices.Sorted(maps.Keys(doc.Identities)) {
		for n, text := range d.file.Identities[name].passwords() {
			if !isHashed(text) {
				plain = append(plain, &plainPassword{identity: name, text: text, second: n == 1})
			}
		}
	}
	w := hasher{HashOptions: o, doc: doc, total: len(plain)}
	w.report(0)
	err := w.run(ctx, plain, func(p *plainPassword) (string, error) { return matching(p.text, d.ownHashes(p.identity, before)), nil })
	if err != nil {
		return nil, err
	}
	dropped := droppedIdentities(before, doc.Identities)
	err = w.run(ctx, plain, func(p *plainPassword) (string, error) {
		if hash := matching(p.text, d.movedHashes(p.identity, before, dropped)); hash != "" {
			return hash, nil
		}
		return newHash(p.text)
	})
	if err != nil {
		return nil, err
	}
	return compile(doc)
}

func identitiesOf(p *policy.Policy) map[string]policy.IdentitySpec {
	if p == nil {
		return nil
	}
	return p.Document.Identities
}

// ownHashes returns the previous passwords of an identity, also under its former names.
func (d *Draft) ownHashes(name string, before map[string]policy.IdentitySpec) []string {
	hashes := before[name].Passwords()
	for _, former := range d.Outline.Document.Identities[name].FormerNames {
		if d.Outline.ByName(former) == policy.Nobody {
			hashes = append(hashes, before[former].Passwords()...)
		}
	}
	return hashes
}

// droppedIdentities returns the names of the identities that lose a password.
func droppedIdentities(before, after map[string]policy.IdentitySpec) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(name string) bool {
		return !slices.ContainsFunc(before[name].Passwords(), func(hash string) bool { return !slices.Contains(after[name].Passwords(), hash) })
	})
}

// movedHashes returns the passwords that an identity may have taken over from others.
// Each costs a check, so among many only those of removed identities with the same
// roles are tried.
func (d *Draft) movedHashes(name string, before map[string]policy.IdentitySpec, dropped []string) (hashes []string) {
	after := d.Outline.Document.Identities
	for _, other := range dropped {
		_, remains := after[other]
		if other != name && (len(dropped) <= maxMoved || !remains && slices.Equal(before[other].Roles, after[name].Roles)) {
			hashes = append(hashes, before[other].Passwords()...)
		}
	}
	return hashes[:min(len(hashes), 2*maxMoved)]
}

// hasher fills in the passwords of a document.
type hasher struct {
	HashOptions
	mu          sync.Mutex
	doc         policy.Document
	done, total int
}

func (w *hasher) report(more int) {
	if w.done += more; w.Progress != nil {
		w.Progress(w.done, w.total)
	}
}

// run calls find for each password that has no hash yet. find may return "".
func (w *hasher) run(ctx context.Context, all []*plainPassword, find func(*plainPassword) (string, error)) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	slots := make(chan struct{}, max(w.Workers, 1))
	var running sync.WaitGroup
	for _, p := range all {
		if p.hash != "" || ctx.Err() != nil {
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var err error
			if p.hash, err = find(p); err != nil {
				fail(err)
			}
			w.store(p)
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

func (w *hasher) store(p *plainPassword) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.hash == "" {
		w.report(0)
		return
	}
	spec := w.doc.Identities[p.identity]
	if p.second {
		spec.SecondPassword = p.hash
	} else {
		spec.Password = p.hash
	}
	w.doc.Identities[p.identity] = spec
	w.report(1)
}
