package gatecmd

import (
	"net/url"
	"os"

	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/fence"
	"holdfast/fence/sequencer"
)

// gateKeys are the flags of a gate that wants signed tokens.
type gateKeys struct{ keys, audience string }

func (k *gateKeys) register(fs *pflag.FlagSet) {
	fs.StringVar(&k.keys, "sequencer-keys", "", "require signed tokens: `URL` of the signing lock service, or a file with its key set")
	fs.StringVar(&k.audience, "audience", "", "`NAME` of this gate in signed tokens; needs --sequencer-keys")
}

// verifier is what believes tokens; nil for the default, which believes all.
func (k *gateKeys) verifier() (fence.Verifier, error) {
	if k.keys == "" {
		if k.audience != "" {
			return nil, exit.Usagef("--audience requires --sequencer-keys: only signed tokens have an audience")
		}
		return nil, nil
	}
	if err := sequencer.ValidateAudience(k.audience); err != nil {
		return nil, exit.Usagef("--audience: %w", err)
	}
	if u, err := url.Parse(k.keys); err == nil && u.Scheme != "" {
		source, err := sequencer.URL(k.keys, sequencer.URLOptions{})
		if err != nil {
			return nil, exit.Usagef("--sequencer-keys: %w", err)
		}
		return &sequencer.Verifier{Keys: source, Audience: k.audience}, nil
	}
	text, err := os.ReadFile(k.keys)
	if err == nil {
		_, err = sequencer.ParseKeys(text)
	}
	if err != nil {
		return nil, exit.Usagef("--sequencer-keys: %w: want the URL of the lock service, or a file with the key set from its %s", err, sequencer.KeysPath)
	}
	return &sequencer.Verifier{Keys: sequencer.File(k.keys), Audience: k.audience}, nil
}
