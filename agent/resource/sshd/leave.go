package sshd

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/sshdconf"
)

// includedPath exists if the agent added the Include line to sshd_config. Agents before 0.4.0 did not record that, so their line is
// never removed.
const includedPath = conffile.StateDir + "/sshd-included"

// recordInclude creates includedPath if the agent is about to add the Include line.
func recordInclude(h *host.Host) error {
	main, err := conffile.ReadOptional(h, mainPath, maxMain)
	if err != nil || main == nil || included(string(main)) {
		return err
	}
	return conffile.Apply(h, &conffile.File{Path: includedPath})
}

// backUpCertificates backs up existing host certificates before the cluster's first certificates replace them.
func backUpCertificates(h *host.Host, keys []hostKey) (err error) {
	for _, k := range keys {
		if !conffile.Exists(h, issuedPath) && conffile.Exists(h, k.certPath()) {
			err = errors.Join(err, conffile.Keep(h, k.certPath()))
		}
	}
	return err
}

// leave removes the agent's settings and the cluster's certificates when the machine leaves its cluster. Open SSH sessions survive.
func leave(ctx context.Context, _ *desired.State, h *host.Host) (string, error) {
	c := &config{host: h}
	files, err := filesWithoutAgentSettings(h)
	if err != nil {
		return "", err
	}
	err = conffile.NewSet(h, "sshd", files...).Apply(func() error {
		d, err := daemonOf(ctx, h)
		stopped := !d.running && d.socket == ""
		if err != nil || stopped {
			return err
		}
		if err := cmp.Or(makeRunDir(h), c.test(ctx)); err != nil {
			return err
		}
		return d.reload(ctx, h, true)
	})
	if err != nil {
		return "", err
	}
	principalsMu.Lock()
	defer principalsMu.Unlock()
	return "", errors.Join(conffile.RemoveAll(h, principalsDir), conffile.Remove(h, includedPath), conffile.Remove(h, issuedPath))
}

// filesWithoutAgentSettings returns sshd's files without the agent's settings.
func filesWithoutAgentSettings(h *host.Host) ([]conffile.File, error) {
	files := append(socketFiles(nil), conffile.File{Path: dropInPath, Absent: true}, conffile.File{Path: authoritiesPath, Absent: true})
	in, keys, err := (&certificates{host: h}).load()
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		now, err := conffile.ReadOptional(h, k.certPath(), maxKey)
		if err != nil {
			return nil, err
		}
		if string(now) == in.Certs[k.line]+"\n" {
			// With Keep, removing the cluster's certificate restores the backup of the original, if there is one.
			files = append(files, conffile.File{Path: k.certPath(), Absent: true, Keep: true})
		}
	}
	now, err := conffile.ReadOptional(h, mainPath, maxMain)
	block, rest := cutOSLogin(string(now))
	rest, first := strings.CutPrefix(rest, sshdconf.Include+"\n")
	if err != nil || !first || !conffile.Exists(h, includedPath) {
		return files, err
	}
	main, err := conffile.Edited(h, mainPath, []byte(block+rest))
	return append(files, main), err
}
