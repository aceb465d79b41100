package proxy

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/fetch"
	"github.com/provisionr/provisionr/internal/machine/distro"
	"github.com/provisionr/provisionr/internal/text"
)

const (
	aptPath     = "/etc/apt/apt.conf.d/90provisionr"
	dnfPath     = "/etc/dnf/dnf.conf"
	userPath    = "/etc/environment.d/90-provisionr-proxy.conf"
	profilePath = "/etc/profile.d/provisionr-proxy.sh"
	systemPath  = "/etc/systemd/system.conf.d/90-provisionr-proxy.conf"
	header      = "# Managed by provisionr-agent.\n"
	mark        = "# The next line is provisionr-agent's."
	maxDnf      = 1 << 20
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "proxy", New: New, Leave: resource.Unlist(New), Validate: validate}

func validate(s *desired.State, v *desired.Validator) {
	// The address may contain a password.
	address := s.Machine.HttpProxy
	isSafe := desired.IsWord(address) && !strings.ContainsAny(address, `";`)
	v.Require(address == "" || isSafe, "proxy address")
	v.Each("host without proxy", desired.AlphanumericOr(".:/*-"), s.Machine.NoProxy...)
}

// New returns the resource for the machine's proxy.
func New(s *desired.State, h *host.Host) []converge.Resource {
	m := s.Machine
	p := &proxy{host: h, url: m.GetHttpProxy(), dnf: distro.UsesDnf(m.GetOs().GetDistribution())}
	p.editsDnf = p.dnf && !resource.GivesWhole(s.Pool, dnfPath)
	noProxy, vars := fetch.NoProxy(m), fetch.Environment(m)
	forAllPrograms := len(vars) > 0
	p.set = conffile.NewSet(h, "proxy",
		p.file(aptPath, p.url != "" && !p.dnf, aptConf(p.url, noProxy)),
		p.file(userPath, forAllPrograms, header+strings.Join(vars, "\n")+"\n"),
		p.file(profilePath, forAllPrograms, header+exports(vars)),
		p.file(systemPath, forAllPrograms, header+"[Manager]\nDefaultEnvironment="+quoted(vars)+"\n"),
	)
	return []converge.Resource{p}
}

// file returns a desired file. Its diff is hidden if the proxy URL contains a password.
func (p *proxy) file(path string, present bool, content string) conffile.File {
	if !present {
		return conffile.File{Path: path, Absent: true}
	}
	f := conffile.File{Path: path, Content: []byte(content)}
	if shown := fetch.Redacted(p.url); shown != p.url {
		f.Secret = "proxy " + shown
	}
	return f
}

func exports(vars []string) string {
	var b strings.Builder
	for _, v := range vars {
		name, value, _ := strings.Cut(v, "=")
		b.WriteString("export " + name + "=" + text.ShellQuote(value) + "\n")
	}
	return b.String()
}

// quoted writes variables as systemd-system.conf(5) reads them; a percent sign begins a specifier there.
func quoted(vars []string) string {
	var parts []string
	for _, v := range vars {
		parts = append(parts, strconv.Quote(strings.ReplaceAll(v, "%", "%%")))
	}
	return strings.Join(parts, " ")
}

// aptConf returns apt's settings for proxying all hosts except those in noProxy. apt can exempt only hosts, not ranges or domains
// (apt-transport-http(1)).
func aptConf(url string, noProxy []string) string {
	var b strings.Builder
	b.WriteString("// Managed by provisionr-agent.\nAcquire::http::Proxy " + strconv.Quote(url) + ";\n")
	for _, n := range noProxy {
		_, err := netip.ParseAddr(n)
		isRangeOrPattern := err != nil && strings.ContainsAny(n, "/*:")
		noHost := isRangeOrPattern || strings.HasPrefix(n, ".")
		loopback := n == "localhost" || n == "127.0.0.1" || n == "::1"
		if noHost || loopback {
			continue
		}
		b.WriteString("Acquire::http::Proxy::" + n + " \"DIRECT\";\n")
	}
	return b.String()
}

type proxy struct {
	host *host.Host
	url  string
	dnf  bool
	// editsDnf is false if the pool has its own dnf.conf.
	editsDnf bool
	set      *conffile.Set
}

// Name implements converge.Resource.
func (p *proxy) Name() string { return "proxy/http" }

// Traits implements converge.Resource.
func (p *proxy) Traits() converge.Traits { return converge.Traits{Triggers: p.triggers()} }

func (p *proxy) triggers() []converge.Trigger {
	list := resource.OnFiles(aptPath, userPath, profilePath, systemPath)
	if p.editsDnf {
		list = append(list, converge.Trigger{Kind: converge.OnFile, Name: dnfPath})
	}
	return list
}

// Check implements converge.Resource.
func (p *proxy) Check(context.Context) (converge.Change, error) {
	text, err := p.set.Check()
	if err != nil || !p.editsDnf {
		return converge.Change{Diff: text}, err
	}
	current, want, err := p.dnfConf()
	if err == nil && current != want {
		text = strings.TrimPrefix(text+"\n"+dnfPath+": the proxy differs\n+proxy="+fetch.Redacted(p.url), "\n")
	}
	return converge.Change{Diff: text}, err
}

// Apply implements converge.Resource. systemd rereads its default environment on reload.
func (p *proxy) Apply(ctx context.Context) error {
	err := p.set.Apply(func() error { return p.host.Units.DaemonReload(ctx) })
	if err != nil || !p.editsDnf {
		return err
	}
	current, want, err := p.dnfConf()
	if err != nil || current == want {
		return err
	}
	return conffile.Rewrite(p.host, dnfPath, []byte(want))
}

// dnfConf returns the current and desired dnf.conf. The proxy goes below a marker in [main].
func (p *proxy) dnfConf() (current, want string, err error) {
	content, err := conffile.ReadOptional(p.host, dnfPath, maxDnf)
	if err != nil {
		return "", "", err
	}
	current = string(content)
	var lines []string
	afterMark := false
	for line := range strings.Lines(current) {
		line = strings.TrimRight(line, "\n")
		// Drop the agent's marker and the proxy line below it. They are added again if there is a proxy.
		switch {
		case afterMark:
			afterMark = false
		case line == mark:
			afterMark = true
		default:
			lines = append(lines, line)
		}
	}
	if p.url != "" {
		at := slices.IndexFunc(lines, func(l string) bool { return strings.TrimSpace(l) == "[main]" })
		if at < 0 {
			lines, at = append([]string{"[main]"}, lines...), 0
		}
		lines = slices.Insert(lines, at+1, mark, "proxy="+p.url)
	}
	if len(lines) == 0 {
		return current, "", nil
	}
	return current, strings.Join(lines, "\n") + "\n", nil
}
