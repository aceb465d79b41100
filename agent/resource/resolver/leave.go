package resolver

import (
	"context"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// leave restores name resolution when the machine leaves its cluster. It removes the stub (the agent's DNS server on loopback) from the
// configuration of every supported resolver, because the machine may have switched between them.
func leave(ctx context.Context, _ *desired.State, h *host.Host) (string, error) {
	r := &resolver{host: h}
	f, err := r.readFacts(ctx)
	if err != nil {
		return "", err
	}
	removeDropIn := func(path, reader string, runs bool) error {
		return conffile.NewSet(h, "leave-"+reader, conffile.File{Path: path, Absent: true}).Apply(func() error {
			if !runs {
				return nil
			}
			return h.Units.ReloadOrRestart(ctx, reader)
		})
	}
	err = errors.Join(
		r.restoreConf(f),
		removeDropIn(dropInPath, resolvedUnit, f.resolvedRuns),
		removeDropIn(managerConf, managerUnit, f.managerRuns),
		r.removeLines(ctx, f),
	)
	if err != nil {
		return "", err // The machine may still need the relay.
	}
	after, err := r.readFacts(ctx)
	if err != nil {
		return "", err
	}
	return lostSearchNote(f.conf, after.conf), r.removeRelay(ctx)
}

// lostSearchNote returns a message about the search domains that were lost when another program took over resolv.conf again, or "".
func lostSearchNote(before, after string) string {
	lost := subtract(searchDomains(before), append(searchDomains(after), "."))
	// Report a loss only if the previous file was the agent's, which plainConf's header shows.
	if len(lost) == 0 || !strings.HasPrefix(before, string(plainConf(""))) {
		return ""
	}
	return "another program writes " + confPath + " again: add these search domains to its settings: " + strings.Join(lost, " ")
}

// restoreConf restores /etc/resolv.conf from the agent's backup (conffile.GiveBack), or only discards the backup (conffile.Forget) if
// another program has rewritten the file. If the machine has received other name servers since the backup, for example by DHCP, the
// file lists the new servers. Edits to the search list and the options are preserved too.
func (r *resolver) restoreConf(f facts) error {
	hasBackup := conffile.HasBackup(r.host, confPath)
	// The agent pointed the link at systemd-resolved's stub file. Restore the original link.
	if f.target == stubLink && hasBackup && conffile.IsLink(r.host, conffile.KeptPath(confPath)) {
		return conffile.GiveBack(r.host, confPath)
	}
	// plainConf("") is the header with which the agent's own resolv.conf begins.
	rest, ours := strings.CutPrefix(f.conf, string(plainConf("")))
	if !ours {
		return conffile.Forget(r.host, confPath)
	}
	original, err := conffile.Save(r.host, conffile.KeptPath(confPath))
	if err != nil {
		return err
	}
	recorded, err := r.read(UpstreamsPath)
	if err != nil {
		return err
	}
	var servers string
	for server := range strings.FieldsSeq(recorded) {
		servers += "nameserver " + server + "\n"
	}
	serversUnchanged := len(subtract(nameservers(servers), nameservers(string(original.Content)))) == 0
	unedited := string(plainConf(string(original.Content))) == f.conf
	backupIsCurrent := serversUnchanged && unedited
	switch {
	// A link leads to a file that another program keeps current, so it can always be restored.
	case hasBackup && (original.Link != "" || backupIsCurrent):
		return conffile.GiveBack(r.host, confPath)
	// Only the search list or options were edited. Combine them with the backup's servers and comments.
	case hasBackup && serversUnchanged:
		servers = withoutSettings(string(original.Content))
	}
	return conffile.Rewrite(r.host, confPath, []byte(servers+rest))
}

// withoutSettings returns the servers and comments of a resolv.conf.
func withoutSettings(conf string) (rest string) {
	for line := range strings.Lines(conf) {
		if !isSetting(strings.Fields(line)) {
			rest += strings.TrimSuffix(line, "\n") + "\n"
		}
	}
	return rest
}

// removeLines takes the stub out of the configuration of either resolvconf.
func (r *resolver) removeLines(ctx context.Context, f facts) error {
	var files []conffile.File
	for _, edit := range []struct{ path, content, line string }{{headPath, f.head, headLine}, {settingsPath, f.settings, settingsLine}} {
		if before, after, found := strings.Cut(edit.content, edit.line+"\n"); found {
			files = append(files, conffile.File{Path: edit.path, Content: []byte(before + after)})
		}
	}
	return conffile.NewSet(r.host, "leave-resolvconf", files...).Apply(func() error { return r.runResolvconf(ctx) })
}
