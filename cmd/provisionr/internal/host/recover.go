package host

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/access"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/filestream"
	"github.com/provisionr/provisionr/server/cluster"
	"github.com/provisionr/provisionr/server/cluster/filestore"
)

// repair contains the flags of the commands that work on a server's data directory.
type repair struct {
	streams render.Streams
	data    string
	yes     bool
}

func (r *repair) flags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&r.data, "data", "/var/lib/provisionr", "data directory of the server")
	session.RegisterYes(cmd, &r.yes)
	return cmd
}

func (r *repair) printf(format string, args ...any) { fmt.Fprintf(r.streams.Out, format+"\n", args...) }

func (r *repair) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(r.streams.Err, &slog.HandlerOptions{Level: slog.LevelError}))
}

// withOffline opens the data directory of a stopped server, prints its last change and calls do.
func (r *repair) withOffline(do func(o *cluster.Offline) error) error {
	o, err := cluster.OpenOffline(r.data, r.log())
	if err != nil {
		return err
	}
	index, written := o.LastChange()
	at := "at an unknown time"
	if !written.IsZero() {
		at = written.Local().Format(time.DateTime)
	}
	r.printf("server %s of cluster %s: its last change is number %d, made %s", o.Name, o.Cluster, index, at)
	if cluster.Removed(r.data) {
		r.printf("this server has since been removed from the cluster")
	}
	return errors.Join(do(o), o.Close())
}

func newRecover(s render.Streams) *cobra.Command {
	r := &repair{streams: s}
	return r.flags(&cobra.Command{
		Use:   "recover",
		Short: "Continue with this server alone after losing the majority",
		Long: `Continue with this server alone after the majority is permanently lost.

Stop all servers first. Run this command on each surviving host and answer no: it prints the number
of that server's last change. Confirm on the server with the highest number, start it, and join new
servers to it.

Changes that had not reached this server are lost. The other servers are removed from the cluster,
and stop if they ever return. Machines and agents are not affected.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.withOffline(func(o *cluster.Offline) error {
				others := o.Others()
				if len(others) == 0 {
					r.printf("it is the only server of its cluster: there is nothing to recover; start it")
					return nil
				}
				running, err := o.Running(cmd.Context())
				if err != nil {
					return err
				}
				if len(running) > 0 {
					return errs.New(errs.Conflict, "cannot recover while other servers are running: %s", strings.Join(running, ", ")).
						WithHint("if a majority can run, just start this server and nothing is lost; otherwise stop all servers first")
				}
				r.printf("%s will be removed from the cluster, and changes that had not reached this server will be lost", strings.Join(others, ", "))
				if err := session.Confirm(cmd.Context(), s, r.yes, "are they permanently lost, and is this the server with the highest number?"); err != nil {
					return err
				}
				if err := o.GoAlone(); err != nil {
					return err
				}
				r.printf("%s is now the only server: start it, then add new ones with `provisionr cluster join-token`", o.Name)
				return nil
			})
		},
	})
}

func newRestore(s render.Streams) *cobra.Command {
	r := &repair{streams: s}
	var identity string
	cmd := r.flags(&cobra.Command{
		Use:   "restore FILE",
		Short: "Rebuild the cluster from a snapshot after losing all servers",
		Long: `Rebuild the cluster from a file saved by "provisionr cluster snapshot save", after losing all servers.

Only a server that was a member when the snapshot was saved can decrypt its secrets and signing keys.
Pass the "identity" directory of such a server, from its data directory or a backup of any age. The
new server takes that server's name. Agents look for it at that server's address.
The files of package locks are read from FILE.files.

Changes made after the snapshot are lost. The cluster changes no machine until nothing differs from
its state, or you run "provisionr cluster resume".
The old servers must stay off, or two clusters would manage the same machines.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if identity == "" {
				identity = filepath.Join(r.data, "identity")
			}
			file, err := os.Open(args[0])
			if err != nil {
				return errs.New(errs.NotFound, "cannot read the snapshot: %w", err)
			}
			defer file.Close()
			if info, err := file.Stat(); err == nil {
				r.printf("changes after the snapshot (saved %s) will be lost; after the start, `provisionr status` lists what differs",
					info.ModTime().Local().Format(time.DateTime))
			}
			if err := session.Confirm(cmd.Context(), s, r.yes, "are all servers of the cluster permanently stopped?"); err != nil {
				return err
			}
			name, err := cluster.Restore(r.data, identity, file, r.log())
			if err != nil {
				return err
			}
			r.printf("restored the cluster into %s: start it with `provisionr server --data %s --name %s --advertise HOST` "+
				"and the other flags that the lost server had, such as those for backups", r.data, r.data, name)
			if err := r.restoreLockFiles(args[0]+filestream.SnapshotSuffix, name); err != nil {
				return errs.New(errs.KindOf(err), "the state is restored, but not all files of package locks: %w", err).
					WithHint("start the server, and add them with `provisionr cluster snapshot restore --only-files FILE`")
			}
			return nil
		},
	})
	cmd.Flags().StringVar(&identity, "identity", "", "identity directory of a server that is in the snapshot (default: DATA/identity)")
	return cmd
}

// restoreLockFiles adds the files of an archive, if it exists, to the data directory.
func (r *repair) restoreLockFiles(path, server string) error {
	archive, err := os.Open(path)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer archive.Close()
	disk, err := filestore.OpenDisk(r.data, server, r.log())
	if err != nil {
		return err
	}
	_, err = disk.Load(archive)
	return err
}

func newMoved(s render.Streams) *cobra.Command {
	r := &repair{streams: s}
	return r.flags(&cobra.Command{
		Use:   "moved NAME=HOST...",
		Short: "Record the servers' new addresses",
		Long: `Record new server addresses when so many have changed that the servers cannot find each other.

Stop all servers, run the same command with all of their addresses on each host, then start each
with its new --advertise. A HOST without a port keeps its previous member port. No data is lost.

If only one server moves, just start it with its new --advertise.`,
		Example: "  provisionr server moved s1=10.1.0.1 s2=10.1.0.2 s3=10.1.0.3",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			hosts := map[string]string{}
			for _, arg := range args {
				name, host, ok := strings.Cut(arg, "=")
				if !ok || name == "" || host == "" {
					return errs.New(errs.Invalid, "cannot read %q", arg).WithHint("give NAME=HOST for each server")
				}
				hosts[name] = host
			}
			return r.withOffline(func(o *cluster.Offline) error {
				missing := slices.DeleteFunc(o.Others(), func(name string) bool { return hosts[name] != "" })
				if len(missing) > 0 {
					r.printf("%s: address unchanged", strings.Join(missing, ", "))
				}
				if err := session.Confirm(cmd.Context(), s, r.yes, "record these addresses? No data is lost."); err != nil {
					return err
				}
				if err := o.Moved(hosts); err != nil {
					return err
				}
				r.printf("done: start %s with its new --advertise", o.Name)
				return nil
			})
		},
	})
}

func newAdmin(s render.Streams) *cobra.Command {
	r := &repair{streams: s}
	var out string
	cmd := r.flags(&cobra.Command{
		Use:   "admin [USER]",
		Short: "Issue new admin credentials after losing all of them",
		Long: `Issue new admin credentials after losing all of them. The server must be running. This command
authenticates as that server, so anyone who can read its data directory can use it.

USER (default "admin") is created or promoted to admin if necessary; a promotion removes its grants
and single sign-on entries. The credentials become the current context. The lost ones stay valid
unless you revoke them with "provisionr user revoke-cert" or delete the user first.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			user := "admin"
			if len(args) > 0 {
				user = args[0]
			}
			// A config.yaml in a directory of the user's choice may belong to another program.
			ownConfig := out == ""
			if ownConfig {
				out = filepath.Join(r.data, "admin")
			}
			serverContext, err := cluster.ContextOf(r.data)
			if err != nil {
				return err
			}
			question := fmt.Sprintf("make user %s an administrator of cluster %s, with a new certificate?", user, serverContext.Cluster)
			if err := session.Confirm(cmd.Context(), s, r.yes, question); err != nil {
				return err
			}
			return access.Reinstate(cmd.Context(), s, serverContext, user, out, ownConfig)
		},
	})
	cmd.Flags().StringVar(&out, "out", "", "directory for the files (default: admin in the data directory)")
	return cmd
}
