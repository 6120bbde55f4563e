package acquisition

// advice has the sentences that tell an operator what to do about a lock.
type advice struct {
	inspect       string // "" on an engine
	reopen, clear string
}

func (a *Acquisition) advice() advice {
	sentences := advice{
		reopen: "an operator can open it now with: " + a.LockCommand("reopen"),
		clear:  "an operator can allow another run with: " + a.LockCommand("clear-run", a.Acquire.OnceFor) + a.SameEngine(),
	}
	if a.SameEngine() == "" {
		sentences.inspect = "see: " + a.LockCommand("get")
	}
	return sentences
}
