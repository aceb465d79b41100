// Package source reads the local files and folders that manifests name as a file's source.
//
// A manifest may come from someone else, so it can read only from its own directory and from a directory that the user names. Symbolic
// links cannot lead out of these directories.
package source

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/compose"
)

const outsideHint = "to allow that, name a directory that contains it with --source-root"

// Reader reads sources.
type Reader struct {
	// Root is a directory that all manifests may read from. If empty, each has only its own.
	Root string
}

// Read returns the file, or the files of the folder in the order of their paths, that a manifest names. A manifest that is not a
// regular file, such as standard input, counts as being in the working directory.
func (r Reader) Read(manifest, source string) ([]compose.File, error) {
	dir := "."
	if info, err := os.Stat(manifest); err == nil && info.Mode().IsRegular() {
		dir = filepath.Dir(manifest)
	}
	shown := filepath.Join(dir, source)
	if filepath.IsAbs(source) {
		shown = source
	}
	top, name, err := r.locate(dir, source)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(top)
	if err != nil {
		return nil, readError(shown, err)
	}
	defer root.Close()
	return readAll(root.FS(), name, shown)
}

// locate returns the directory that confines a source, and the source's path in it.
func (r Reader) locate(dir, source string) (top, name string, err error) {
	if dir, err = resolve(dir); err != nil {
		return "", "", err
	}
	target, tops := source, []string{dir}
	if !filepath.IsAbs(source) {
		target = filepath.Join(dir, source)
	}
	if r.Root != "" {
		root, err := resolve(r.Root)
		if err != nil {
			return "", "", err
		}
		tops = []string{root, dir}
	}
	for _, top := range tops {
		if name, err := filepath.Rel(top, target); err == nil && filepath.IsLocal(name) {
			return top, filepath.ToSlash(name), nil
		}
	}
	return "", "", errs.New(errs.Invalid, "%s is outside %s", source, strings.Join(slices.Compact(tops), " and ")).WithHint(outsideHint)
}

// resolve returns the absolute path of a directory, without links.
func resolve(dir string) (string, error) {
	resolved, err := filepath.Abs(dir)
	if err == nil {
		resolved, err = filepath.EvalSymlinks(resolved)
	}
	if err != nil {
		return "", readError(dir, err)
	}
	return resolved, nil
}

// readAll reads the file or directory tree at top in root. shown is the path of top as the user knows it, for messages.
func readAll(root fs.FS, top, shown string) (files []compose.File, err error) {
	size := 0
	err = fs.WalkDir(root, top, func(name string, entry fs.DirEntry, err error) error {
		below, _ := filepath.Rel(top, name) // The walk begins at top.
		f := compose.File{Name: filepath.Join(shown, below)}
		if name != top {
			f.Below = filepath.ToSlash(below)
		}
		skipped := name != top && (path.Base(name) == ".git" || path.Base(name) == ".DS_Store")
		switch {
		case err != nil:
			return readError(f.Name, err)
		case skipped && entry.IsDir():
			return fs.SkipDir
		case skipped || entry.IsDir():
			return nil
		case !utf8.ValidString(below):
			return errs.New(errs.Invalid, "the name %q is not UTF-8", f.Name).WithHint("rename the file")
		}
		if f.Data, f.Executable, err = readFile(root, name, f.Name); err != nil {
			return err
		}
		files = append(files, f)
		size += len(f.Data)
		if len(files) > compose.MaxFiles || size > compose.MaxPoolBytes {
			return errs.New(errs.Invalid, "%s has more than %d files or %d MiB", shown, compose.MaxFiles, compose.MaxPoolBytes>>20).
				WithHint(compose.TooLargeHint)
		}
		return nil
	})
	if err == nil && len(files) == 0 {
		err = errs.New(errs.Invalid, "%s has no files", shown).WithHint("for an empty directory, write directory: true")
	}
	slices.SortFunc(files, func(a, b compose.File) int { return cmp.Compare(a.Below, b.Below) })
	return files, err
}

func readFile(root fs.FS, name, shown string) (data []byte, executable bool, err error) {
	info, err := fs.Stat(root, name) // Opening a pipe would block.
	switch {
	case err != nil:
		return nil, false, readError(shown, err)
	case info.IsDir():
		return nil, false, errs.New(errs.Invalid, "%s is a link to a folder", shown).WithHint("give that folder an entry of its own")
	case !info.Mode().IsRegular():
		return nil, false, errs.New(errs.Invalid, "%s is not a regular file", shown)
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, false, readError(shown, err)
	}
	defer f.Close()
	if data, err = io.ReadAll(io.LimitReader(f, compose.MaxFileBytes+1)); err != nil {
		return nil, false, readError(shown, err)
	}
	if len(data) > compose.MaxFileBytes {
		return nil, false, errs.New(errs.Invalid, "%s is larger than %d MiB", shown, compose.MaxFileBytes>>20).WithHint(compose.TooLargeHint)
	}
	return data, info.Mode()&0o100 != 0, nil
}

func readError(shown string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	failure := errs.New(errs.Invalid, "cannot read %s: %w", shown, err)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return failure.WithHint("a source is relative to the manifest that names it")
	case errors.Is(err, fs.ErrPermission):
		return failure
	}
	// Assume that a link escapes from the root, because package os has no sentinel error for that case.
	return failure.WithHint("a link must be relative, and stay in the manifest's directory or in that of --source-root")
}
