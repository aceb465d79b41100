package hosts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// savedNamePath stores the machine's original /etc/hostname and running host name, in this order.
const savedNamePath = conffile.StateDir + "/hostname.json"

// parseManagedEntry parses the line that the agent wrote for this machine in /etc/hosts. name is empty unless the agent has also set
// the host name.
func parseManagedEntry(hosts string) (address, fqdn, name string) {
	if rest, ours := strings.CutPrefix(hosts, header+loopback); ours {
		_, _ = fmt.Sscanln(rest, &address, &fqdn, &name) // Missing fields stay empty.
	}
	return address, fqdn, name
}

// rememberName saves the machine's original host name, unless an agent has already replaced it.
func rememberName(h *host.Host) error {
	now, err := conffile.ReadOptional(h, hostsPath, maxHosts)
	if _, _, name := parseManagedEntry(string(now)); err != nil || name != "" {
		return err
	}
	return conffile.Remember(h, savedNamePath, namePath, kernelName)
}

// originalName is the resource that restores the original host name if keepHostname is set after the agent renamed the machine.
type originalName struct{ host *host.Host }

func (originalName) Name() string { return "hosts/hostname" }

// Traits implements converge.Resource.
func (originalName) Traits() converge.Traits { return converge.Traits{} }

func (r originalName) Check(context.Context) (converge.Change, error) {
	now, err := conffile.ReadOptional(r.host, hostsPath, maxHosts)
	if _, _, name := parseManagedEntry(string(now)); name == "" && !conffile.Exists(r.host, savedNamePath) {
		return converge.Change{}, err
	}
	return converge.Change{Diff: "the machine's own host name is restored"}, err
}

func (r originalName) Apply(ctx context.Context) error {
	_, err := leave(ctx, nil, r.host)
	return err
}

// leave restores the original host name and /etc/hosts when the agent is uninstalled, keeping the edits that people have made since. It
// returns a remark for the operator, or "". It deletes the backups last, so that it can be retried after an interruption.
func leave(_ context.Context, _ *desired.State, h *host.Host) (string, error) {
	now, err := conffile.ReadOptional(h, hostsPath, maxHosts)
	if err != nil {
		return "", err
	}
	original := []byte(loopback + "::1 localhost ip6-localhost ip6-loopback\n")
	if conffile.HasBackup(h, hostsPath) && !conffile.IsLink(h, conffile.KeptPath(hostsPath)) {
		if original, err = conffile.Read(h, conffile.KeptPath(hostsPath), maxHosts); err != nil {
			return "", err
		}
	}
	note, err := restoreName(h, string(original), string(now))
	if err != nil {
		return "", err
	}
	switch {
	case !strings.Contains(string(now), marker): // The file is not managed, or is already restored.
	// The original was a symbolic link, so restore the link without merging edits.
	case conffile.HasBackup(h, hostsPath) && conffile.IsLink(h, conffile.KeptPath(hostsPath)):
		err = conffile.GiveBack(h, hostsPath)
	default:
		err = conffile.Rewrite(h, hostsPath, withEdits(string(original), string(now)))
	}
	if err != nil {
		return "", err
	}
	return note, errors.Join(conffile.Forget(h, hostsPath), conffile.Remove(h, savedNamePath))
}

// restoreName restores the saved host name. Agents before 0.4.0 did not save it, so the fallback is the name in the original
// /etc/hosts, and note explains this to the operator. original and current are contents of /etc/hosts.
func restoreName(h *host.Host, original, current string) (note string, err error) {
	saved, err := conffile.Remembered(h, savedNamePath)
	if err != nil {
		return "", err
	}
	if len(saved) == 2 {
		return "", errors.Join(conffile.Restore(h, saved[0]), setKernelName(h, strings.TrimSpace(string(saved[1].Content))))
	}
	address, _, given := parseManagedEntry(current)
	if given == "" {
		return "", nil
	}
	const remedy = "`hostnamectl set-hostname NAME` changes it"
	for line := range strings.Lines(original) {
		mapping, _, _ := strings.Cut(line, "#")
		if f := strings.Fields(mapping); len(f) > 1 && (f[0] == debianLoopback || f[0] == address) {
			name, _, _ := strings.Cut(f[1], ".")
			note = fmt.Sprintf("the former host name was not recorded, so %s was taken from the former %s: %s", name, hostsPath, remedy)
			return note, errors.Join(conffile.Rewrite(h, namePath, []byte(name+"\n")), setKernelName(h, name))
		}
	}
	return fmt.Sprintf("the former host name was not recorded, so it stays %s: %s", given, remedy), nil
}

// withEdits returns the original /etc/hosts with the changes that people have made since. now is the managed file, in which they may
// edit the lines below the agent's marker line. Lines that they added there are appended, and lines that they deleted are left out.
func withEdits(original, now string) []byte {
	address, fqdn, name := parseManagedEntry(now)
	initiallyPreserved, present := preservedLines(original, address, fqdn, name), preservedLines(now, address, fqdn, name)
	var result []byte
	for line := range strings.Lines(original) {
		entry, f := strings.TrimRight(line, " \t\r\n"), strings.Fields(line)
		// Agents before 0.5.0 deleted the machine's own lines, so their absence is not a person's edit.
		isMachineEntry := name != "" && len(f) > 0 && (f[0] == debianLoopback || f[0] == address)
		deletedByUser := slices.Contains(initiallyPreserved, entry) && !slices.Contains(present, entry)
		if isMachineEntry || !deletedByUser {
			result = append(result, line...)
		}
	}
	for _, entry := range present {
		if !slices.Contains(initiallyPreserved, entry) {
			result = conffile.WithLine(string(result), strings.TrimSpace(entry))
		}
	}
	return result
}
