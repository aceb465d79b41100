package pkg

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	statesPath = "/var/lib/apt/extended_states"
	maxStates  = 16 << 20
)

// add downloads missing archives with apt and installs all packages in one dpkg run.
func (a *apt) add(ctx context.Context, j *journal, adds []stanza) error {
	missing, err := a.uncached(adds)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		args := slices.Concat(packager.Options(ownLock...), []string{"--no-install-recommends", "--download-only", "install"}, missing)
		if err := a.run(ctx, "fetch packages", host.Command{Path: "apt-get", Args: args, Timeout: a.limits.transaction}); err != nil {
			return err
		}
		if missing, err = a.uncached(adds); err != nil {
			return err
		}
		if len(missing) > 0 {
			return errs.New(errs.Internal, "cannot fetch packages: apt-get left out %s", strings.Join(missing, " "))
		}
	}
	args := slices.Clone(keepConffiles)
	if !conffile.Exists(a.host, settledPath) {
		args = append(args, "--force-unsafe-io")
	}
	args = append(args, "--install")
	for _, s := range adds {
		args = append(args, archivePath(s))
	}
	if err := a.run(ctx, "change packages", host.Command{Path: "dpkg", Args: args, Timeout: a.limits.transaction, Unsynced: len(j.Before) > 0}); err != nil {
		return err
	}
	return a.markAutomatic(j)
}

// archivePath is where apt caches a package.
func archivePath(s stanza) string {
	version := strings.NewReplacer(":", "%3a", "_", "%5f").Replace(s.version())
	return archivesDir + "/" + s.name() + "_" + version + "_" + s.field("Architecture") + ".deb"
}

// uncached returns, as name=version, the packages that are not cached with the right checksum. It removes corrupt archives.
func (a *apt) uncached(adds []stanza) ([]string, error) {
	var list []string
	for _, s := range adds {
		sum, err := a.checksum(archivePath(s), sha256.New())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if sum == s.field("SHA256") {
			continue
		}
		// apt would accept a corrupt file of the right size.
		if err := conffile.Remove(a.host, archivePath(s)); err != nil {
			return nil, err
		}
		list = append(list, s.name()+"="+s.version())
	}
	return list, nil
}

// checksum returns a file's hash in hex.
func (a *apt) checksum(name string, h hash.Hash) (string, error) {
	file, err := conffile.Open(a.host, name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	_, err = io.Copy(h, file)
	return hex.EncodeToString(h.Sum(nil)), err
}

// markAutomatic marks dependencies as automatically installed, as apt-get would (apt-mark(8)).
func (a *apt) markAutomatic(j *journal) error {
	content, err := conffile.ReadOptional(a.host, statesPath, maxStates)
	if err != nil {
		return err
	}
	var b strings.Builder
	for part := range strings.SplitSeq(strings.TrimRight(string(content), "\n"), "\n\n") {
		name, _, _ := strings.Cut(strings.TrimPrefix(part, "Package: "), "\n")
		if part != "" && !slices.Contains(j.Packages, name) {
			b.WriteString(part + "\n\n")
		}
	}
	for _, name := range j.Packages {
		if !slices.Contains(j.Targets, name) {
			fmt.Fprintf(&b, "Package: %s\nArchitecture: %s\nAuto-Installed: 1\n\n", name, debianArch())
		}
	}
	return conffile.Apply(a.host, &conffile.File{Path: statesPath, Content: []byte(b.String())})
}
