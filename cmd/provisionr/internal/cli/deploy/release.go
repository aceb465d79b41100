package deploy

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/agentdir"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
)

// A release is the server binary for one architecture, together with the agent and WireGuard binaries that it serves to machines.
type release struct {
	// digest is the SHA-256 of the server's program, in hex.
	digest string
	// origin describes in messages where the release comes from.
	origin string
	// archive returns the binaries as a gzipped tar file.
	archive func() ([]byte, error)
}

func (r *release) name() string { return fmt.Sprintf("release-%.12s", r.digest) }

// program returns the path of the server binary on a host.
func (r *release) program() string { return path.Join(releasesDir, r.name(), "provisionr") }

// install copies a release to the host, unless it is there already. Other installed releases are left in place.
func (h *host) install(ctx context.Context, r *release) error {
	if slices.Contains(h.releases, r.name()) {
		return nil
	}
	archive, err := r.archive()
	if err == nil {
		_, err = h.shell.pipe(ctx, archive, "unpack", r.name())
	}
	return err
}

// release returns the release to which a program on the host belongs, so that it can be copied to other hosts.
func (h *host) release(ctx context.Context, program string) (*release, error) {
	out, err := h.shell.run(ctx, "sha256sum", program)
	digest, _, _ := strings.Cut(out, " ")
	return &release{digest, "the release of " + h.name, sync.OnceValues(func() ([]byte, error) {
		return h.shell.pipe(ctx, nil, "pack", program)
	})}, err
}

// localRelease returns the release in the directory of --release or, without that flag, the running executable with its agents.
func (d *deployment) localRelease(ctx context.Context, architecture string) (r *release, err error) {
	if r = d.releases[architecture]; r != nil {
		return r, nil
	}
	if d.releaseDir == "" {
		r, err = d.ownRelease(ctx, architecture)
	} else {
		r, err = d.givenRelease(ctx, architecture)
	}
	if err != nil {
		return nil, errs.New(errs.NotFound, "cannot find a server for linux/%s: %w", architecture, err).
			WithHint("give --release a directory with provisionr_VERSION_linux_%s.tar.gz", architecture)
	}
	d.releases[architecture] = r
	return r, nil
}

func (d *deployment) ownRelease(ctx context.Context, architecture string) (*release, error) {
	if !d.hasServer {
		return nil, errors.New("this program is the command line alone")
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	agents, err := agentdir.Find(ctx, d.streams.Err)
	if err != nil {
		return nil, err
	}
	return readRelease("version "+version.Version, architecture, self, agents)
}

// givenRelease reads the release in the directory of --release: an archive from `make release`, or the binaries from `make build`.
func (d *deployment) givenRelease(ctx context.Context, architecture string) (*release, error) {
	archives, _ := filepath.Glob(filepath.Join(d.releaseDir, "provisionr_*_linux_"+architecture+".tar.gz")) // A bad pattern finds none.
	if len(archives) == 0 {
		return readRelease("the release in "+d.releaseDir, architecture, filepath.Join(d.releaseDir, "provisionr"), d.releaseDir)
	}
	if len(archives) > 1 {
		return nil, fmt.Errorf("%s has the archives of %d versions", d.releaseDir, len(archives))
	}
	dir, err := os.MkdirTemp(d.scratch, "")
	if err != nil {
		return nil, err
	}
	if out, err := exec.CommandContext(ctx, "tar", "-xzf", archives[0], "-C", dir, "--strip-components=1").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("cannot unpack %s: %w: %s", archives[0], err, out)
	}
	return readRelease(filepath.Base(archives[0]), architecture, filepath.Join(dir, "bin/provisionr"), filepath.Join(dir, "lib/provisionr"))
}

// elfMachines maps each supported architecture to its ELF machine type.
var elfMachines = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}

// readRelease reads the server binary at program and the binaries in the directory agents. Agents for other architectures are optional.
func readRelease(origin, architecture, program, agents string) (*release, error) {
	content, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	if header, err := elf.NewFile(bytes.NewReader(content)); err != nil || header.Machine != elfMachines[architecture] {
		return nil, fmt.Errorf("%s is built for another system", program)
	}
	files := map[string][]byte{"provisionr": content}
	for target := range elfMachines {
		for _, name := range []string{"provisionr-agent-" + target, "provisionr-wireguard-" + target} {
			data, err := os.ReadFile(filepath.Join(agents, name))
			if err == nil {
				files[name] = data
			} else if target == architecture || !os.IsNotExist(err) {
				return nil, err
			}
		}
	}
	return &release{fmt.Sprintf("%x", sha256.Sum256(content)), origin, sync.OnceValues(func() ([]byte, error) { return pack(files) })}, nil
}

func pack(files map[string][]byte) ([]byte, error) {
	var out bytes.Buffer
	compressed, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // The level is valid.
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(files[name]))}); err != nil {
			return nil, err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return out.Bytes(), err
}
