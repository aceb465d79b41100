package access

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newContextAdd returns the command `context add`. As in kubectl, a context is a named set of server addresses and credentials.
func newContextAdd(o *session.Options) *cobra.Command {
	var added contexts.Context
	cmd := &cobra.Command{
		Use:   "add NAME --server HOST:PORT --ca FILE",
		Short: "Add a cluster, with all of its servers",
		Long: `Check the credentials against a cluster and save them as a context. One server is enough: the
addresses of the others are saved too, so that commands pass over a server that is down.

The context refers to the files, so leave them in place. The first context becomes the current one.
Addresses and CA certificates that commands learn later are cached in learned.json, beside the file
of contexts, until the context is deleted.`,
		Example: `  provisionr context add prod --server s1.example.com:7443 --ca ca.pem --certificate ann.pem --key ann.key`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, file, err := session.LoadContexts()
			if err != nil {
				return err
			}
			added.Name, added.Servers = args[0], o.Servers
			if added.Name == "" || file.Find(added.Name) != nil {
				return errs.New(errs.Conflict, "cannot add context %q: the name is empty or in use", added.Name).
					WithHint("choose another name, or run `provisionr context delete` first")
			}
			for _, name := range []*string{&added.CAFile, &added.Certificate, &added.Key, &added.TokenFile} {
				if *name == "" {
					continue
				}
				if *name, err = filepath.Abs(*name); err != nil {
					return err
				}
			}
			c, err := session.Dial(&added, contexts.Learned{})
			if err != nil {
				return err
			}
			r, err := c.Cluster.GetCluster(cmd.Context(), &provisionrv1.GetClusterRequest{})
			if err = errors.Join(c.Explain(err), c.Close()); err != nil {
				return err
			}
			added.Cluster = r.GetCluster().GetId()
			for _, server := range r.GetServers() {
				if !slices.Contains(added.Servers, server) {
					added.Servers = append(added.Servers, server)
				}
			}
			if err := contexts.Set(path, added, false); err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "added context %s: user %s at %s\n", added.Name, r.GetCaller().GetName(), strings.Join(added.Servers, ", "))
			return nil
		},
	}
	cmd.Flags().StringVar(&added.CAFile, "ca", "", "file with the cluster's CA certificates")
	cmd.Flags().StringVar(&added.Certificate, "certificate", "", "file with your client certificate")
	cmd.Flags().StringVar(&added.Key, "key", "", "file with the certificate's private key")
	cmd.Flags().StringVar(&added.TokenFile, "token-file", "", "file with an API token")
	cmd.MarkFlagsRequiredTogether("certificate", "key")
	cmd.MarkFlagsOneRequired("certificate", "token-file")
	return cmd
}
