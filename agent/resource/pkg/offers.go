package pkg

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	offersSource = conffile.StateDir + "/offers.sources"
	outputPath   = conffile.StateDir + "/packages-answer"
	maxOutput    = 16 << 20
)

// offers returns the versions of the named packages in one repository, newest first. It runs apt-cache madison with that repository as
// the only source, which prints lines of "NAME | VERSION | ARCHIVE".
func (a *apt) offers(ctx context.Context, r *agentv1.Repository, names []string) (found map[string][]string, err error) {
	if err := a.updateIfStale(ctx); err != nil {
		return nil, err
	}
	source := fmt.Sprintf("Types: deb\nURIs: %s\nSuites: %s\nComponents: %s\n",
		strings.Join(r.Uris, " "), strings.Join(r.Suites, " "), strings.Join(r.Components, " "))
	if err := conffile.Apply(a.host, &conffile.File{Path: offersSource, Content: []byte(source), Mode: 0o600}); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conffile.Remove(a.host, offersSource)) }()
	answer, err := a.commandOutput(ctx, "list the packages of repository "+r.Name, append([]string{"apt-cache",
		"-o", "Dir::Etc::sourcelist=" + offersSource, "-o", "Dir::Etc::sourceparts=-",
		"-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache=", "madison"}, names...)...)
	found = make(map[string][]string)
	for line := range strings.Lines(answer) {
		if f := strings.Fields(line); len(f) > 2 {
			found[f[0]] = append(found[f[0]], f[2])
		}
	}
	return found, err
}

// commandOutput returns a command's output. That may be too long for a host.Result, so it goes through a file.
func (a *apt) commandOutput(ctx context.Context, verb string, command ...string) (string, error) {
	err := a.run(ctx, verb, host.Command{Path: "sh", Args: append([]string{"-c", `exec "$@" >"$0"`, outputPath}, command...),
		Timeout: a.limits.update})
	answer, readErr := conffile.ReadOptional(a.host, outputPath, maxOutput)
	return string(answer), errors.Join(err, readErr, conffile.Remove(a.host, outputPath))
}
