package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/agentdir"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
	ports "github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/version"
	"github.com/provisionr/provisionr/server"
	"github.com/provisionr/provisionr/server/provider"
)

// firstServer creates the cluster and boots its machines.
const firstServer = "s1"

// maxServers bounds the members that dev runs on one host.
const maxServers = 7

// devFlags describe a development cluster on this host.
type devFlags struct {
	kinds []provider.Kind

	name, data, cache, domain, cidr, agentDir string
	port, dnsPort                             uint16
	servers                                   int
	noLocal                                   bool
	networkHosts                              map[string]string
	notify, notifyFiles, plugins              []string
	access                                    accessFlags
}

// newDev returns the command `dev` with `dev down`.
func newDev(s render.Streams, kinds []provider.Kind) *cobra.Command {
	f := devFlags{kinds: kinds}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a whole cluster on this host, with machines as system containers",
		Long: `Run a whole cluster on this host, in the foreground. Machines of the "local" provider are system
containers on their own bridge. They keep running when the server stops, and the next start adopts
them. "provisionr dev down" removes everything.

The admin credentials become the current context. The file DATA/ready appears once the cluster is up.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), s) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.name, "name", "dev", "name of the cluster and of its context")
	flags.StringVar(&f.data, "data", "provisionr-dev", "data directory")
	flags.StringVar(&f.cache, "cache", "/var/cache/provisionr", "cache of root file systems and packages, for all clusters of this host")
	flags.StringVar(&f.domain, "domain", "provisionr.internal", "domain of the machines")
	flags.StringVar(&f.cidr, "cidr", "10.213.0.0/24", "network of the machines")
	flags.StringVar(&f.agentDir, "agent-dir", "", "directory of the agent binaries (default: those installed with this program)")
	flags.Uint16Var(&f.port, "port", ports.API, "API port; the agent port and the member port are the next two, and each additional server adds 10")
	flags.Uint16Var(&f.dnsPort, "dns-port", 53, "DNS port; each additional server adds 1000")
	flags.IntVar(&f.servers, "servers", 1, "number of servers, each in its own process")
	flags.BoolVar(&f.noLocal, "no-local", false, "boot no machines on this host: needs no root")
	flags.StringToStringVar(&f.networkHosts, "network-host", nil, "NETWORK=ADDRESS of this host by which the machines of a network reach the servers")
	flags.StringArrayVar(&f.notify, "notify", nil, notifyUsage)
	flags.StringArrayVar(&f.notifyFiles, "notify-file", nil, notifyFileUsage)
	flags.StringArrayVar(&f.plugins, "plugin", nil, pluginUsage)
	flags.StringVar(&f.access.oidc.Issuer, "oidc-issuer", "", "URL of the OpenID Connect issuer that people sign in with")
	flags.StringVar(&f.access.oidc.ClientID, "oidc-client-id", "", "client ID registered with the issuer")
	cmd.AddCommand(newDown(s))
	return cmd
}

func (f *devFlags) run(ctx context.Context, s render.Streams) error {
	if f.servers < 1 || f.servers > maxServers {
		return errs.New(errs.Invalid, "--servers: %d is not a number from 1 to %d", f.servers, maxServers)
	}
	if _, err := f.member(1).notifyTargets(); err != nil {
		return err
	}
	data, err := filepath.Abs(f.data)
	if err != nil {
		return errs.New(errs.Internal, "cannot find the data directory: %w", err)
	}
	f.data = data
	if err := os.MkdirAll(f.data, 0o700); err != nil {
		return errs.New(errs.Internal, "cannot make the data directory: %w", err)
	}
	release, err := f.lockData()
	if err != nil {
		return err
	}
	defer release()
	if nextServer := f.member(f.servers + 1); nextServer.joined() {
		return errs.New(errs.Conflict, "cannot run %d servers: %s holds a larger cluster", f.servers, f.data).
			WithHint("pass the same --servers as before, or remove the cluster with `provisionr dev down`")
	}
	if f.agentDir == "" {
		if f.agentDir, err = agentdir.Find(ctx, s.Err); err != nil {
			return err
		}
	}
	if f.servers > 1 {
		self, err := os.Executable()
		if err != nil {
			return errs.New(errs.Internal, "cannot find this program: %w", err)
		}
		return f.runChildren(ctx, s, self)
	}
	member := f.member(1)
	config, err := member.config(s)
	if err != nil {
		return err
	}
	config.Admin = func(c server.Credentials) error { return saveAdmin(f.file("admin"), f.name, f.api(), c, s) }
	var readyErr error
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	config.Ready = func() {
		if readyErr = f.announceReady(s); readyErr != nil {
			stop()
		}
	}
	err = serve(ctx, config)
	if op, ok := errors.AsType[*net.OpError](err); ok && errors.Is(op, unix.EADDRINUSE) {
		return errs.New(errs.Conflict, "cannot listen: %w", op).WithHint("stop the program that uses the port, or choose another with --port or --dns-port")
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && errors.Is(op, unix.EACCES) {
		return errs.New(errs.Denied, "cannot listen: %w", op).WithHint("only root may use ports below 1024: add --dns-port 5300")
	}
	return cmp.Or(err, readyErr)
}

// pidFile is locked by the process that runs the cluster, and contains its process ID.
const pidFile = "dev.pid"

// lockData locks the data directory for this process, and removes a ready file that a crash left behind.
func (f *devFlags) lockData() (release func(), err error) {
	file, err := os.OpenFile(f.file(pidFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot write to the data directory: %w", err)
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		file.Close()
		return nil, errs.New(errs.Conflict, "cannot start: another process runs the cluster of %s", f.data).
			WithHint("stop it, or give another --data")
	}
	removeReadyFile := func() error {
		if err := os.Remove(f.file("ready")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	err = file.Truncate(0)
	if err == nil {
		_, err = fmt.Fprintln(file, os.Getpid())
	}
	if err = errors.Join(err, removeReadyFile()); err != nil {
		file.Close()
		return nil, errs.New(errs.Internal, "cannot write to the data directory: %w", err)
	}
	return func() {
		// `dev down` may have removed the directory already.
		_ = removeReadyFile()
		file.Close()
	}, nil
}

// member returns the flags of the nth server, from 1.
func (f *devFlags) member(n int) *serverFlags {
	shift := uint16(10 * (n - 1))
	m := &serverFlags{
		kinds: f.kinds, plugins: f.plugins, dev: true,
		// For n = 1, the name must equal firstServer.
		name: "s" + strconv.Itoa(n), data: f.file("s" + strconv.Itoa(n)), advertise: "127.0.0.1",
		clusterName: f.name, domain: f.domain, agentDir: f.agentDir, cidr: f.cidr, cache: f.cache, access: f.access,
		listen: []string{"127.0.0.1"}, bootstrap: n == 1, local: n == 1 && !f.noLocal, networkHosts: map[string]string{}, notify: f.notify, notifyFiles: f.notifyFiles,
		ports: server.Ports{
			API: f.port + shift, Agent: f.port + shift + 1, Member: f.port + shift + 2, DNS: f.dnsPort + uint16(1000*(n-1)),
		},
	}
	for network, host := range f.networkHosts {
		if !slices.Contains(m.listen, host) { // Several networks may know this host by one address.
			m.listen = append(m.listen, host)
		}
		m.networkHosts[network] = host
	}
	if gateway := f.gateway(); n > 1 && gateway != "" {
		m.listen = append(m.listen, gateway)
		m.networkHosts["local"] = gateway
	}
	return m
}

// gateway is the host's address on the machines' network; "" if there is none or the network is not valid.
func (f *devFlags) gateway() string {
	cidr, err := netip.ParsePrefix(f.cidr)
	if err != nil || f.noLocal {
		return ""
	}
	return cidr.Masked().Addr().Next().String()
}

func (f *devFlags) file(name string) string { return filepath.Join(f.data, name) }

func (f *devFlags) api() string { return "127.0.0.1:" + strconv.Itoa(int(f.port)) }

// announceReady writes the settings and ready files for scripts, and prints the cluster's addresses.
func (f *devFlags) announceReady(s render.Streams) error {
	dns := cmp.Or(f.gateway(), "127.0.0.1")
	settings := fmt.Sprintf("CLUSTER=%s\nDOMAIN=%s\nDNS_ADDRESS=%s\nDNS_PORT=%d\nCONSOLE=https://%s/\n", f.name, f.domain, dns, f.dnsPort, f.api())
	for _, file := range []struct{ name, text string }{{"dev.env", settings}, {"ready", version.Version + "\n"}} {
		if err := os.WriteFile(f.file(file.name), []byte(file.text), 0o600); err != nil {
			return errs.New(errs.Internal, "cannot write to the data directory: %w", err)
		}
	}
	fmt.Fprintf(s.Out, "cluster %s serves: console https://%s/, dns %s port %d for %s\n", f.name, f.api(), dns, f.dnsPort, f.domain)
	fmt.Fprintln(s.Out, "in another shell, `provisionr init` writes a first manifest, and `provisionr open` opens the console signed in")
	return nil
}
