package pgruns

import "context"

// CommandOptions are the engine's settings for the command line, which its public options leave out.
type CommandOptions struct {
	// Origin and Created are as in [Store].
	Origin  string
	Created func()
	// Sharing, if not nil, makes a waiter listen on the pool's idle connection, instead of a second one.
	Sharing *Sharing
	// OneServer says that the address leads to one server, so a slow login is no reason to open
	// more connections in search of another.
	OneServer bool
	// OwnPool says that no application shares the engine's connections.
	OwnPool bool
}

type optionsKey struct{}

// Attach returns the context with which to open an engine with these options.
func (o CommandOptions) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

// OptionsOf returns the attached options, or the zero value.
func OptionsOf(ctx context.Context) CommandOptions {
	o, _ := ctx.Value(optionsKey{}).(CommandOptions)
	return o
}
