package ospolicy

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// answerPath is what the package manager last said of upgrades; its time is when it did.
	answerPath = conffile.StateDir + "/upgrades"
	// answerScript writes what a program says to a file, in one step.
	answerScript = `"$@" >"$0.new" 2>&1; mv "$0.new" "$0"`
	maxAnswer    = 64 << 10
	askUnit      = "provisionr-ask-upgrades"
	applyUnit    = "provisionr-upgrade"
	// askEvery is the least time between two questions. A question is asked anyway after askAnyway: rules may depend on the day.
	askEvery  = time.Hour
	askAnyway = 24 * time.Hour
	// upgradeTimeout bounds the wait for an upgrade. One that takes longer goes on by itself.
	upgradeTimeout = time.Hour
	// maxNamed is how many packages are named.
	maxNamed = 8
)

// pending installs outstanding upgrades in the machine's turn. The system's own tool selects and installs them. Finding and
// downloading them is slow, so that runs in a separate unit, whose output file triggers a check.
type pending struct {
	host *host.Host
	// conf is the policy's file, without which nothing is asked.
	conf string
	// ask and install are commands; the first is missing where the package is not installed yet.
	ask, install []string
	// news are files that change when the answer may be another.
	news []string
	// names finds packages in an answer.
	names func(answer string) []string
}

func newPending(h *host.Host, mode string, fedora bool) *pending {
	if fedora {
		p := &pending{host: h, conf: dnfAutoPath, ask: []string{"/usr/bin/dnf", "--quiet", "check-update"}, install: []string{"dnf-automatic", "--installupdates"}, names: dnfNames,
			news: []string{"/var/cache/dnf/*", "/var/cache/libdnf5/*"}}
		if mode == "security" {
			p.ask = append(p.ask, "--security")
		}
		return p
	}
	return &pending{host: h, conf: aptPath, ask: []string{"/usr/bin/unattended-upgrade", "--dry-run", "--verbose"}, install: []string{"/usr/bin/unattended-upgrade", "--verbose"}, names: aptNames,
		news: []string{packager.ListsDir + "/*", "/var/lib/dpkg/status"}}
}

// Name implements converge.Resource. It is of no kind that a proof looks at: a machine that waits for an upgrade is as it should be.
func (p *pending) Name() string { return "upgrade/packages" }

// After implements converge.Ordered.
func (p *pending) After() []string { return []string{"ospolicy/upgrades", "package"} }

// Regardless implements converge.Protecting: a package that cannot be had keeps no hole open.
func (p *pending) Regardless() []string { return []string{"package"} }

// Triggers implements converge.Triggered.
func (p *pending) Triggers() []converge.Trigger {
	return []converge.Trigger{{Kind: converge.OnFile, Name: answerPath}}
}

// Check implements converge.Resource.
func (p *pending) Check(ctx context.Context) (converge.Diff, error) {
	if !conffile.Exists(p.host, p.conf) || !conffile.Exists(p.host, p.ask[0]) {
		return converge.Diff{}, nil
	}
	due, err := p.due()
	if err == nil && due {
		err = p.question(ctx)
	}
	if err != nil {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: p.what()}, nil
}

// due reports whether it is time to ask. A machine that was just made has other things to do first.
func (p *pending) due() (bool, error) {
	asked, never := p.written(answerPath), false
	if asked.IsZero() {
		asked, never = p.written(p.conf), true
	}
	switch age := time.Since(asked); {
	case age < askEvery:
		return false, nil
	case never, age > askAnyway, p.written(p.conf).After(asked):
		return true, nil
	}
	news, err := packager.Newest(p.host, p.news...)
	return news.After(asked), err
}

// written returns a file's modification time, or zero if it does not exist.
func (p *pending) written(name string) time.Time {
	st, err := p.host.StatPlain(name)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(st.Mtim.Unix())
}

// question starts what brings the next answer. It holds the package manager's lock, so that it gets no lower priority than others.
func (p *pending) question(ctx context.Context) error {
	if u, err := p.host.Units.Unit(ctx, askUnit+".service"); err != nil || u.Active == "active" || u.Active == "activating" {
		return err
	}
	args := []string{"--quiet", "--collect", "--no-block", "--unit=" + askUnit, "--setenv=LC_ALL=C.UTF-8", "sh", "-c", answerScript, answerPath}
	_, err := command.Run(ctx, p.host, host.Command{Path: "systemd-run", Args: append(args, p.ask...)})
	return err
}

// what says which upgrades are pending; it is empty where none is.
func (p *pending) what() string {
	answer, err := p.host.ReadPlain(answerPath, maxAnswer)
	if err != nil {
		return "" // there is none yet
	}
	names := p.names(string(answer))
	switch n := len(names); {
	case n == 0:
		return ""
	case n == 1:
		return "upgrade " + names[0]
	case n > maxNamed:
		return fmt.Sprintf("upgrade %d packages: %s and others", n, strings.Join(names[:maxNamed], ", "))
	default:
		return fmt.Sprintf("upgrade %d packages: %s", n, strings.Join(names, ", "))
	}
}

// Interrupts implements converge.Interrupting: packages restart what they bring, and what uses them.
func (p *pending) Interrupts(context.Context) (string, error) { return p.what(), nil }

// Apply implements converge.Resource. What the program leaves out, or fails with, is asked for again with the next news, so that a
// package that cannot be upgraded takes no turn after turn.
func (p *pending) Apply(ctx context.Context) error {
	// In a unit of its own: an agent that ends must not cut it short.
	args := []string{"--quiet", "--collect", "--wait", "--pipe", "--unit=" + applyUnit, "--setenv=LC_ALL=C.UTF-8"}
	r, err := p.host.Commands.Run(ctx, host.Command{Path: "systemd-run", Args: append(args, p.install...), Timeout: upgradeTimeout})
	if err != nil {
		return err
	}
	said := command.Tail(r)
	if r.Exit != 0 && (strings.Contains(said, "Lock") || strings.Contains(said, applyUnit)) {
		return errs.New(errs.Unavailable, "cannot upgrade packages yet: %s", said)
	}
	if err := p.host.WriteFile(answerPath, nil, host.Attributes{Mode: 0o600}); err != nil {
		return err
	}
	if r.Exit != 0 {
		return errs.New(errs.Internal, "cannot upgrade all packages: exit %d: %s", r.Exit, said)
	}
	return nil
}

func aptNames(answer string) []string {
	for line := range strings.Lines(answer) {
		if list, ok := strings.CutPrefix(line, "Packages that will be upgraded: "); ok {
			return strings.Fields(list)
		}
	}
	return nil
}

// dnfNames reads lines of NAME.ARCH VERSION REPOSITORY, up to the list of obsolete packages.
func dnfNames(answer string) []string {
	var names []string
	for line := range strings.Lines(answer) {
		if strings.HasPrefix(line, "Obsoleting") {
			break
		}
		if fields := strings.Fields(line); len(fields) == 3 {
			if dot := strings.LastIndexByte(fields[0], '.'); dot > 0 {
				names = append(names, fields[0][:dot])
			}
		}
	}
	return names
}
