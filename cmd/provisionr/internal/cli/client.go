package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	apiclient "github.com/provisionr/provisionr/client"

	"github.com/provisionr/provisionr/internal/contexts"
	"github.com/provisionr/provisionr/internal/errs"
)

// options holds the streams and global flags.
type options struct {
	streams Streams
	context string
	servers []string
}

// client is a connection to the API.
type client struct {
	*apiclient.Client
	context *contexts.Context
	// certificate is the user's, or nil.
	certificate *tls.Certificate
}

// run adapts a function that needs a connection into a cobra RunE, and converts its RPC errors for display.
func (o *options) run(f func(ctx context.Context, c *client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := o.dial()
		if err != nil {
			return err
		}
		if err = f(cmd.Context(), c, args); err == nil && len(o.servers) == 0 {
			c.refreshServers(cmd.Context())
		}
		c.warnOfExpiry(o.streams.Err)
		return errors.Join(c.explain(err), c.Close())
	}
}

// current returns the context that the flags and the file choose.
func (o *options) current() (*contexts.Context, error) {
	c, err := contexts.Choose(o.context)
	if err != nil {
		return nil, err
	}
	if len(o.servers) > 0 {
		c.Servers = o.servers
	}
	return c, nil
}

func (o *options) dial() (*client, error) {
	c, err := o.current()
	if err != nil {
		return nil, err
	}
	if len(o.servers) > 0 {
		return dial(c, contexts.Learned{CA: c.Learned().CA})
	}
	return dial(c, c.Learned())
}

// dial connects to the first reachable server, trying the context's servers before those discovered earlier.
func dial(c *contexts.Context, learned contexts.Learned) (*client, error) {
	connection, err := c.Connection(learned)
	if err != nil {
		return nil, err
	}
	api, err := apiclient.New(apiclient.Config(connection))
	if err != nil {
		return nil, err
	}
	return &client{Client: api, context: c, certificate: connection.Certificate}, nil
}

// explain rewrites an RPC error for display and adds a hint.
func (c *client) explain(err error) error {
	var code exit
	if err == nil || errors.As(err, &code) {
		return err
	}
	err = errs.FromRPC(err)
	hint := errs.HintOf(err)
	// The number of gRPC retries does not help the user.
	if _, last, tried := strings.Cut(err.Error(), " attempts: rpc error: code = Unavailable desc = "); tried {
		err = errs.New(errs.Unavailable, "%s", last).WithHint("%s", hint)
	}
	_, reason, unreachable := strings.Cut(err.Error(), "connection error: desc = ")
	// An error that starts with "cannot" comes from a server that failed to reach another one.
	unreachable = unreachable && !strings.HasPrefix(err.Error(), "cannot ")
	switch {
	case errs.Is(err, errs.Canceled), errors.Is(err, context.Canceled):
		return exitInterrupted
	case unreachable:
		if text, err := strconv.Unquote(reason); err == nil {
			reason = text
		}
		if hint == "" {
			hint = "is the server running? `provisionr context list` shows the configured addresses"
		}
		return errs.New(errs.Unavailable, "cannot reach a server of context %s at %s: %s", c.context.Name,
			strings.Join(c.context.Servers, ", "), strings.TrimPrefix(reason, "transport: ")).WithHint("%s", hint)
	case hint != "":
		return err
	case errs.Is(err, errs.Unauthenticated):
		return errs.New(errs.Unauthenticated, "%w", err).WithHint("context %s has no valid certificate or token", c.context.Name)
	}
	return err
}
