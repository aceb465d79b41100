package session

import (
	"bytes"
	"context"
	"fmt"

	"golang.org/x/term"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
)

// AskSecret asks twice for a value on the terminal, without showing it.
func AskSecret(ctx context.Context, s render.Streams, name string) (value []byte, err error) {
	fd, ok := render.TerminalFD(s.In)
	if !ok {
		return nil, errs.New(errs.Invalid, "cannot ask for the value: the input is not a terminal").WithHint("use --from-file FILE, or - to read standard input")
	}
	var typed [2][]byte
	for i, prompt := range []string{"value of " + name + ": ", "repeat the value: "} {
		fmt.Fprint(s.Err, prompt)
		typed[i], err = readPassword(ctx, fd)
		fmt.Fprintln(s.Err)
		if err != nil {
			return nil, errs.New(errs.Invalid, "cannot read the value: %w", err)
		}
	}
	if !bytes.Equal(typed[0], typed[1]) {
		return nil, errs.New(errs.Invalid, "the two values differ: nothing was changed")
	}
	return typed[0], nil
}

// readPassword reads a line without echo, and turns the echo back on if it is interrupted.
func readPassword(ctx context.Context, fd int) ([]byte, error) {
	before, err := term.GetState(fd)
	if err != nil {
		return nil, err
	}
	defer term.Restore(fd, before)
	return Interruptible(ctx, func() ([]byte, error) { return term.ReadPassword(fd) })
}
