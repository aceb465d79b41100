package pool

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
)

// maxManifest bounds what is read from one file, in bytes. The parser has its own, lower bound.
const maxManifest = 16 << 20

// manifestFlags say where manifests come from.
type manifestFlags struct {
	files   []string
	sshKeys []string
}

func (f *manifestFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.files, "file", "f", nil, "manifest file, directory of *.yaml files, or - for standard input (repeatable)")
	cmd.Flags().StringArrayVar(&f.sshKeys, "ssh-key", nil, "public key file to add to every admin account that has no sshKeys (repeatable)")
}

// read reads, checks and completes the manifests.
func (f *manifestFlags) read(ctx context.Context, s render.Streams) ([]*provisionrv1.Object, error) {
	return session.Interruptible(ctx, func() ([]*provisionrv1.Object, error) { return f.parse(s) })
}

func (f *manifestFlags) parse(s render.Streams) ([]*provisionrv1.Object, error) {
	if len(f.files) == 0 {
		return nil, errs.New(errs.Invalid, "cannot read a manifest: none is given").WithHint("pass a file with -f, for example -f examples/web.yaml")
	}
	var sources []spec.Source
	for _, file := range f.files {
		more, err := readSources(s, file)
		if err != nil {
			return nil, err
		}
		sources = append(sources, more...)
	}
	objects, err := spec.ParseAll(sources, spec.Options{})
	if err != nil {
		return nil, err
	}
	return objects, f.addKeys(objects)
}

func readSources(s render.Streams, file string) ([]spec.Source, error) {
	if file == "-" {
		data, err := io.ReadAll(io.LimitReader(s.In, maxManifest))
		if err != nil {
			return nil, errs.New(errs.Invalid, "cannot read the manifest from standard input: %w", err)
		}
		return []spec.Source{{Name: "input", Data: data}}, nil
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, errs.New(errs.NotFound, "cannot read the manifest: %w", err)
	}
	if !info.IsDir() {
		source, err := readSource(file)
		return []spec.Source{source}, err
	}
	entries, err := os.ReadDir(file)
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot read the manifests: %w", err)
	}
	var sources []spec.Source
	for _, e := range entries {
		ext := strings.ToLower(filepath.Ext(e.Name()))
		if e.Type() == fs.ModeDir || isScratchFile(e.Name()) || ext != ".yaml" && ext != ".yml" && ext != ".json" {
			continue
		}
		source, err := readSource(filepath.Join(file, e.Name()))
		if err != nil {
			return nil, err
		}
		if ext == ".json" && !bytes.Contains(source.Data, []byte(spec.APIVersion)) {
			continue // not a manifest
		}
		sources = append(sources, source)
	}
	if len(sources) == 0 {
		return nil, errs.New(errs.NotFound, "cannot read the manifests: no *.yaml in %s", file)
	}
	return sources, nil
}

// isScratchFile reports whether name is an editor or system scratch file, such as .#web.yaml (Emacs), ~$web.yaml (Office) or
// ._web.yaml (macOS).
func isScratchFile(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~$") || strings.HasPrefix(name, "#")
}

func readSource(file string) (spec.Source, error) {
	f, err := os.Open(file)
	if err != nil {
		return spec.Source{}, errs.New(errs.NotFound, "cannot read the manifest: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxManifest))
	if err != nil {
		return spec.Source{}, errs.New(errs.Invalid, "cannot read the manifest: %w", err)
	}
	return spec.Source{Name: file, Data: data}, nil
}

// addKeys adds the --ssh-key keys to the admin accounts that have none.
func (f *manifestFlags) addKeys(objects []*provisionrv1.Object) error {
	var keys []string
	for _, file := range f.sshKeys {
		data, err := os.ReadFile(file)
		if err != nil {
			return errs.New(errs.NotFound, "cannot read the ssh key: %w", err)
		}
		line := strings.TrimSpace(string(data))
		if _, _, _, rest, err := ssh.ParseAuthorizedKey([]byte(line)); err != nil || len(rest) > 0 {
			return errs.New(errs.Invalid, "cannot use %s as an ssh key: it is not one public key", file).WithHint("pass the .pub file")
		}
		keys = append(keys, line)
	}
	if len(keys) == 0 {
		return nil
	}
	used := false
	for _, o := range objects {
		for _, u := range o.GetPool().GetSpec().GetUsers() {
			if u.Admin && !u.Absent && len(u.SshKeys) == 0 {
				u.SshKeys, used = slices.Clone(keys), true
			}
		}
	}
	if !used {
		return errs.New(errs.Invalid, "cannot use --ssh-key: no account in the manifest has admin: true and no sshKeys")
	}
	return nil
}
