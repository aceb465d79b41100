//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// server is one of the DNS servers being compared: Provisionr, NSD or Knot.
type server struct {
	name string
	port int
	*process
}

// stage contains the settings for starting the servers: a working directory, the number of hosts to serve, and the processor to run on.
type stage struct {
	dir   string
	hosts hosts
	// ports are our server's API, agent, member and DNS ports. They stay the same across restarts.
	ports [4]int
	cpu   int
	// provisionr is the path of our binary.
	provisionr string
}

// path returns the path of a file in the working directory, and creates its parent directories.
func (s stage) path(elements ...string) string {
	path := filepath.Join(append([]string{s.dir}, elements...)...)
	_ = os.MkdirAll(filepath.Dir(path), 0o755)
	return path
}

func (s stage) writeZones() error {
	return s.hosts.writeZones(func(origin string) (io.WriteCloser, error) { return os.Create(s.path("zones", origin)) })
}

// each returns format repeated for every zone, with the zone's origin and file name as arguments.
func (s stage) each(format string) string {
	var b strings.Builder
	if s.hosts > 0 {
		for _, origin := range s.hosts.origins() {
			fmt.Fprintf(&b, format, origin, s.path("zones", origin))
		}
	}
	return b.String()
}

// serve writes the configuration text to a file and starts command, in which "%s" is replaced by the file's path.
func (s stage) serve(name, text string, port int, command ...string) (*server, error) {
	file := s.path(name, "config")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	for i := range command {
		command[i] = strings.ReplaceAll(command[i], "%s", file)
	}
	p, err := start(s.path(name, "log"), s.cpu, nil, command...)
	return &server{name: name, port: port, process: p}, err
}

// nsd starts NSD. For a fair comparison it sends minimal responses as we do, has no rate limit, and gets a larger receive buffer than
// its default.
func (s stage) nsd() (*server, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf(`server:
	ip-address: 127.0.0.1@%d
	server-count: 1
	reuseport: yes
	minimal-responses: yes
	rrl-ratelimit: 0
	receive-buffer-size: 4194304
	username: ""
	database: ""
	zonesdir: %q
	pidfile: %q
	xfrdfile: %q
	xfrdir: %q
	zonelistfile: %q
	verbosity: 0
remote-control:
	control-enable: no
`, port, s.path("nsd"), s.path("nsd", "pid"), s.path("nsd", "xfrd"), s.path("nsd"), s.path("nsd", "list"))
	return s.serve("nsd", text+s.each("zone:\n\tname: %q\n\tzonefile: %q\n"), port, "nsd", "-d", "-c", "%s")
}

// knot starts Knot, without a journal because the zones do not change.
func (s stage) knot() (*server, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf(`server:
    rundir: %q
    listen: 127.0.0.1@%d
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
log:
  - target: stderr
    any: warning
database:
    storage: %q
template:
  - id: default
    zonefile-sync: -1
    zonefile-load: whole
    journal-content: none
`, s.path("knot", "run"), port, s.path("knot", "db"))
	if err := os.MkdirAll(s.path("knot", "run"), 0o755); err != nil {
		return nil, err
	}
	zones := s.each("  - domain: %q\n    file: %q\n")
	if zones != "" {
		zones = "zone:\n" + zones
	}
	return s.serve("knot", text+zones, port, "knotd", "-c", "%s")
}

// ours starts Provisionr as a single-server cluster on loopback, reusing its data directory if there is one. No feature is disabled.
// The queries come from outside the cluster's networks, so they pass through the rate limiter, whose limit is set too high to be
// reached.
func (s stage) ours() (*server, error) {
	data := s.path("provisionr", "data")
	p, err := start(s.path("provisionr", "log"), s.cpu, s.environment(), s.provisionr, "server", "--bootstrap", "--name", "bench", "--data", data,
		"--dns-rate-limit", "10000000", "--listen", "127.0.0.1", "--advertise", "127.0.0.1", "--cache", s.path("provisionr", "cache"),
		"--api-port", fmt.Sprint(s.ports[0]), "--agent-port", fmt.Sprint(s.ports[1]), "--member-port", fmt.Sprint(s.ports[2]), "--dns-port", fmt.Sprint(s.ports[3]))
	if err != nil {
		return nil, err
	}
	o := &server{name: "provisionr", port: s.ports[3], process: p}
	err = p.await("it serves", func() bool {
		_, err := os.Stat(filepath.Join(data, "ready"))
		return err == nil
	})
	if err != nil {
		p.stop()
	}
	return o, err
}

func (s stage) environment() []string {
	return []string{"PROVISIONR_CONFIG=" + s.path("provisionr", "config.yaml"), "NO_COLOR=1"}
}

// apply loads the zones into our server as a user would: it applies a Network for the addresses and one manifest per zone.
func (s stage) apply() error {
	files := []string{s.path("provisionr", "network.yaml")}
	err := os.WriteFile(files[0], fmt.Appendf(nil,
		"apiVersion: provisionr/v1\nkind: Provider\nmetadata: {name: bench}\nspec: {static: {}}\n---\n"+
			"apiVersion: provisionr/v1\nkind: Network\nmetadata: {name: bench}\nspec: {provider: bench, cidr: %s}\n", s.hosts.network()), 0o600)
	for zone := 0; zone < s.hosts.zones() && err == nil; zone++ {
		var b strings.Builder
		fmt.Fprintf(&b, "apiVersion: provisionr/v1\nkind: Zone\nmetadata: {name: z%d}\nspec:\n  domain: %s\n  ttl: %d\n  records:\n", zone, domain(zone), ttl)
		for i := zone * zoneSize; i < min((zone+1)*zoneSize, int(s.hosts)); i++ {
			fmt.Fprintf(&b, "  - {name: %s, addresses: [%s]}\n", label(i), address(i))
		}
		files = append(files, s.path("provisionr", fmt.Sprintf("zone%d.yaml", zone)))
		err = os.WriteFile(files[zone+1], []byte(b.String()), 0o600)
	}
	for _, file := range files {
		if err != nil {
			return err
		}
		cmd := exec.Command(s.provisionr, "apply", "-f", file, "--yes", "--no-wait")
		cmd.Env = append(os.Environ(), s.environment()...)
		if out, failed := cmd.CombinedOutput(); failed != nil {
			err = fmt.Errorf("cannot apply %s: %w\n%.2000s", file, failed, out)
		}
	}
	return err
}
