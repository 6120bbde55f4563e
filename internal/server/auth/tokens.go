package auth

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"holdfast/internal/base/input"
)

// Limits of the token file.
const (
	minTokenBytes     = 16
	maxTokenBytes     = 512
	maxCredentialName = 64
	maxFileBytes      = 64 << 10
)

type token struct {
	name string
	sum  [sha256.Size]byte
}

// ReadSecretFile reads a small text file with secrets. exposed is the file's mode if
// all users have access to it, and empty otherwise.
func ReadSecretFile(path string) (data []byte, exposed string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().Perm()&0o007 != 0 {
		exposed = fmt.Sprintf("%04o", info.Mode().Perm())
	}
	if data, err = io.ReadAll(io.LimitReader(f, maxFileBytes+1)); len(data) > maxFileBytes {
		err = fmt.Errorf("%s is longer than %d bytes", path, maxFileBytes)
	}
	if err != nil {
		return nil, "", err
	}
	text, err := input.Text(data)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", path, err)
	}
	return []byte(text), exposed, nil
}

func (a *Authenticator) load() error {
	path := a.cfg.TokenFile
	data, exposed, err := ReadSecretFile(path)
	if err != nil || sha256.Sum256(data) == a.sum {
		return input.HideSecretPath(err)
	}
	tokens, err := parseTokens(data)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if exposed != "" {
		a.cfg.Logger.Warn("all users of this machine have access to the operator tokens: chmod 600", "file", path, "mode", exposed)
	}
	if a.sum, a.lastErr = sha256.Sum256(data), ""; a.tokens.Swap(&tokens) != nil {
		a.cfg.Logger.Info("operator tokens reloaded", "file", path, "tokens", len(tokens))
	}
	a.generation.Add(1)
	return nil
}

// Reload makes the removal of a token take effect at once. A malformed file
// changes nothing, and an empty one removes all tokens.
func (a *Authenticator) Reload() {
	if a.cfg.TokenFile == "" {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.load(); err != nil && err.Error() != a.lastErr {
		a.lastErr = err.Error()
		a.cfg.Logger.Error("cannot reload the operator tokens: the old tokens stay valid", "file", a.cfg.TokenFile, "error", err)
	}
}

// tokenName compares with every token, so that its timing reveals nothing.
func (a *Authenticator) tokenName(sum [sha256.Size]byte) (name string) {
	if tokens := a.tokens.Load(); tokens != nil {
		for _, t := range *tokens {
			if subtle.ConstantTimeCompare(sum[:], t.sum[:]) == 1 {
				name = t.name
			}
		}
	}
	return name
}

// parseTokens reads lines NAME:TOKEN, skipping comments. Errors never show a token.
func parseTokens(data []byte) ([]token, error) {
	var all []token
	for i, line := range strings.Split(string(data), "\n") {
		line = input.Trim(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, secret, ok := strings.Cut(input.Clean(line), ":") // quotes may enclose the line, or its parts
		name, secret = input.Clean(name), input.Clean(secret)
		switch {
		case !ok:
			return nil, fmt.Errorf("line %d: want NAME:TOKEN", i+1)
		case name == "" || len(name) > maxCredentialName || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("line %d: the name must have 1 to %d characters of ASCII, without spaces", i+1, maxCredentialName)
		case len(secret) < minTokenBytes || len(secret) > maxTokenBytes || strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("line %d: the token of %s must have %d to %d characters of ASCII, without spaces, as from 'openssl rand -hex 32'", i+1, name, minTokenBytes, maxTokenBytes)
		case slices.ContainsFunc(all, func(o token) bool { return o.name == name }):
			return nil, fmt.Errorf("line %d: duplicate name %s: each token needs a unique name", i+1, name)
		}
		all = append(all, token{name: name, sum: sha256.Sum256([]byte(secret))})
	}
	return all, nil
}
