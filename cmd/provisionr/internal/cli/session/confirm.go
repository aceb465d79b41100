package session

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
)

// Confirm asks a question at the terminal, unless yes (the --yes flag) is set. It returns an error unless the user agrees.
func Confirm(ctx context.Context, s render.Streams, yes bool, question string) error {
	if yes {
		return nil
	}
	if !render.IsTerminal(s.In) {
		return errs.New(errs.Invalid, "cannot ask for confirmation: the input is not a terminal").WithHint("pass --yes")
	}
	fmt.Fprintf(s.Err, "%s [y/N] ", question)
	answer := make(chan string, 1)
	// A read of a terminal cannot be cancelled: after Ctrl-C this goroutine ends with the process.
	go func() {
		line, _ := bufio.NewReader(s.In).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(s.Err)
		return ExitInterrupted
	case a := <-answer:
		if a == "y" || a == "yes" {
			return nil
		}
		fmt.Fprintln(s.Err, "nothing was changed")
		return ExitError
	}
}

// Asking makes a command ask a question about its first argument, but only at a terminal: scripts run it without --yes.
func (o *Options) Asking(cmd *cobra.Command, question string) *cobra.Command {
	yes, run := cmd.Flags().BoolP("yes", "y", false, "skip the confirmation prompt"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := Confirm(cmd.Context(), o.Streams, *yes || !render.IsTerminal(o.Streams.In), fmt.Sprintf(question, args[0])); err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}
