package start

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewOpen returns the command `open`.
func NewOpen(o *session.Options) *cobra.Command {
	var noBrowser bool
	cmd := &cobra.Command{
		Use:   "open [TARGET]",
		Short: "Open the web console, signed in",
		Long: `Open the web console in a browser, at a pool or machine if one is named. The browser gets a session with your rights,
which ends with your credential and after 12 hours at the latest.

The link works once, within a minute. It is printed if there is no browser; $BROWSER chooses one.

The link's page waits for a click, so that a preview cannot spend it. Continue only if the page
names you. Links need a leader; without one, sign in with a token. "provisionr token list" shows
unspent links and sessions.`,
		Example:           "  provisionr open\n  provisionr open pool/web\n  provisionr open web-1 --no-browser",
		ValidArgsFunction: object.CompleteSelector(o),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			page, err := pageOf(ctx, c, args)
			if err != nil {
				return err
			}
			link, err := signInLink(ctx, c, page)
			if err != nil {
				return err
			}
			if !noBrowser && session.OpenBrowser(link) {
				fmt.Fprintln(o.Streams.Err, "opened the console in your browser; if it does not appear, run this again with --no-browser")
				return nil
			}
			fmt.Fprintln(o.Streams.Err, "Open this link within a minute. It signs in as you, once:")
			fmt.Fprintln(o.Streams.Out, link)
			return nil
		}),
	}
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "print the link without opening a browser")
	return target.Verb{Kind: target.Machine, Takes: target.Joined, Optional: true}.Bind(o, cmd)
}

// pageOf returns the path of the console's page for the target in args. It checks that the target exists, so that a typo is reported in
// the terminal.
func pageOf(ctx context.Context, c *session.Client, args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	switch name, isPool := strings.CutPrefix(args[0], "pool/"); {
	case strings.Contains(name, ","):
		first, _, _ := strings.Cut(args[0], ",")
		return "", errs.New(errs.Invalid, "cannot open several pools or machines").WithHint("name one, such as %s", first)
	case isPool:
		_, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name})
		return "/pools/" + url.PathEscape(name), err
	case name == target.All:
		return "/machines", nil
	default:
		_, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name})
		return "/machines/" + url.PathEscape(name), err
	}
}

func signInLink(ctx context.Context, c *session.Client, page string) (string, error) {
	var server peer.Peer
	link, err := c.Access.CreateSignInLink(ctx, &provisionrv1.CreateSignInLinkRequest{Page: page}, grpc.Peer(&server))
	if server.Addr == nil {
		return "", err
	}
	console := "https://" + nameOfServer(ctx, slices.Concat(c.Context.Servers, c.Context.Learned().Servers), server.Addr.String())
	switch err := errs.FromRPC(err); errs.KindOf(err) {
	case errs.Unavailable, errs.Timeout, errs.Unsupported:
		return "", errs.New(errs.KindOf(err), "cannot make a link: %w", err).
			WithHint("links need a leader, and the current release on all servers; a token signs in without them, at %s%s", console, page)
	}
	return console + link.GetPath(), err
}

// nameOfServer returns the entry of servers that resolves to address, the server that just responded. The link uses that server because
// it is known to be up, and uses its name because certificates and cookies are tied to host names.
func nameOfServer(ctx context.Context, servers []string, address string) string {
	for _, server := range servers {
		host, port, _ := net.SplitHostPort(server) // The connection has checked it.
		addresses, _ := net.DefaultResolver.LookupHost(ctx, host)
		if slices.ContainsFunc(addresses, func(a string) bool { return net.JoinHostPort(a, port) == address }) {
			return server
		}
	}
	return servers[0] // A proxy answered.
}
