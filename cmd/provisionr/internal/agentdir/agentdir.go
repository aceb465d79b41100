package agentdir

import (
	"context"
	"crypto/rand"
	"debug/buildinfo"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// Find returns the directory for the running program. It writes to log which programs it links or builds.
func Find(ctx context.Context, log io.Writer) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", errs.New(errs.Internal, "cannot find this program: %w", err)
	}
	in := installation{bin: filepath.Dir(self), log: log}
	if info, ok := debug.ReadBuildInfo(); ok {
		in.module = info.Main
	}
	if _, file, _, _ := runtime.Caller(0); filepath.IsAbs(file) {
		in.source = filepath.Dir(file)
	}
	return in.find(ctx)
}

// installation describes the server's binary.
type installation struct {
	bin    string
	module debug.Module
	// source is a directory of the source that it was built from, or "" after -trimpath.
	source string
	log    io.Writer
}

func (in installation) find(ctx context.Context) (string, error) {
	for _, dir := range []string{in.bin, filepath.Join(in.bin, "../lib/provisionr")} {
		for _, arch := range []string{"amd64", "arm64"} {
			if _, err := os.Stat(filepath.Join(dir, "provisionr-agent-"+arch)); err == nil {
				return dir, nil
			}
		}
	}
	dir, err := in.assemble(ctx)
	if err != nil {
		return "", errs.New(errs.NotFound, "cannot find the agent in %s, or build it: %w", in.bin, err).
			WithHint("install all programs together with `go install %s/cmd/...@VERSION`, run `make build`, or pass --agent-dir", in.module.Path)
	}
	return dir, nil
}

// assemble fills a cache directory with links to the agent and WireGuard binaries, building them if necessary, and returns it.
func (in installation) assemble(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = "/var/cache" // A system service has no $HOME.
	}
	dir := filepath.Join(cache, "provisionr", "agents", in.module.Version)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	for _, name := range []string{"provisionr-agent", "provisionr-wireguard"} {
		program, err := in.obtain(ctx, name, dir)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(in.log, "machines get %s %s from %s\n", name, in.module.Version, program)
		link := filepath.Join(dir, rand.Text())
		if err := os.Symlink(program, link); err != nil {
			return "", err
		}
		if err := os.Rename(link, filepath.Join(dir, name+"-"+runtime.GOARCH)); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// obtain returns the path of a program of the server's version: the one beside the server, or else one built into dir.
func (in installation) obtain(ctx context.Context, name, dir string) (string, error) {
	sibling, built, version := filepath.Join(in.bin, name), filepath.Join(dir, name), in.module.Version
	if info := in.buildInfoIfSameVersion(sibling); info != nil {
		if slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
			fmt.Fprintf(in.log, "%s needs a C library as new as this host's; for older machines, install it with CGO_ENABLED=0\n", name)
		}
		return sibling, nil
	}
	// These two versions do not identify the source, so an earlier build cannot be reused.
	if version != "(devel)" && !strings.HasSuffix(version, "+dirty") && in.buildInfoIfSameVersion(built) != nil {
		return built, nil
	}
	pkg, workDir := in.module.Path+"/cmd/"+name, in.source
	switch {
	case in.module.Sum != "": // The server was installed as MODULE@VERSION.
		pkg, workDir = pkg+"@"+version, dir
	case in.source == "":
		return "", fmt.Errorf("the source of version %s is unknown", version)
	}
	fmt.Fprintf(in.log, "building %s %s with go install\n", name, version)
	cmd := exec.CommandContext(ctx, "go", "install", "-trimpath", "-ldflags=-s -w", pkg)
	cmd.Dir, cmd.Stderr = workDir, in.log
	cmd.Env = append(cmd.Environ(), "GOBIN="+dir, "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+runtime.GOARCH)
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go install %s: %w", pkg, err)
	}
	if in.buildInfoIfSameVersion(built) == nil {
		return "", fmt.Errorf("the source has changed since version %s was installed", version)
	}
	return built, nil
}

// buildInfoIfSameVersion returns the build information of a program if it has the server's module and version.
func (in installation) buildInfoIfSameVersion(program string) *debug.BuildInfo {
	info, err := buildinfo.ReadFile(program)
	if err != nil || info.Main.Path != in.module.Path || info.Main.Version != in.module.Version {
		return nil
	}
	return info
}
