package clientconfig

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"holdfast/internal/base/input"
)

// Token returns the source of a bearer token for cluster.Options.AuthTokenNow, which
// reads the file at each call. While the file is missing or invalid, as it may be
// during a replacement, the previous token stays in use and the error is logged once.
func Token(path string, log *slog.Logger) (func() string, error) {
	token, err := readToken(path)
	if err != nil {
		return nil, err
	}
	if readOnce(path) {
		return func() string { return token }, nil
	}
	var mu sync.Mutex
	var logged string
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		switch next, err := readToken(path); {
		case err == nil:
			token, logged = next, ""
		case err.Error() != logged:
			logged = err.Error()
			log.Warn("the token file cannot be used; the previous token stays in use", "error", err)
		}
		return token
	}, nil
}

// readToken reads the one token of a file. Errors never show it.
func readToken(path string) (string, error) {
	data, err := input.ReadText(path, 64<<10)
	if err != nil {
		return "", input.HideSecretPath(err)
	}
	var token string
	for line := range strings.Lines(data) {
		text := input.Trim(line)
		switch {
		case text == "" || text[0] == '#':
			continue
		case token != "":
			return "", fmt.Errorf("%s contains several tokens: want a file with only your own", path)
		}
		token = input.Clean(text) // quotes may enclose the line, or only its token
		if _, after, named := strings.Cut(token, ":"); named {
			token = input.Clean(after)
		}
	}
	switch {
	case token == "":
		return "", fmt.Errorf("%s contains no token: want a line TOKEN or NAME:TOKEN", path)
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("the token in %s contains whitespace, a control character or a non-ASCII character", path)
	}
	return token, nil
}
