package file

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/effect"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_FILES, Covers: []string{"file", "old-file"}, Waits: true, Expiries: expiries, Patient: true,
	Judge: func(ctx context.Context, p *prove.Round) prove.Verdict {
		return effect.Files(ctx, p, prove.Both(p.Resources("files", "file", "old-file"), observe(p)))
	},
}}

// observe verifies the manifest's files on disk. It compares literal content and link targets, and only the file type of everything
// else. It does not read secrets.
func observe(p *prove.Round) prove.Verdict {
	if len(p.State.Pool.GetFiles()) == 0 {
		return prove.Nothing
	}
	const expected = "files as desired"
	root, err := p.Host.Open()
	if err != nil {
		return prove.CannotObserve(expected, err)
	}
	defer root.Close()
	var wrong []string
	for _, f := range p.State.Pool.GetFiles() {
		place := p.Host.Resolve(f.Path)
		info, err := root.Lstat(strings.TrimPrefix(place, "/"))
		missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		switch {
		case missing && (f.GetAbsent() || onlyRemoves(f)), err == nil && f.IfMissing:
			continue
		case missing:
			wrong = append(wrong, f.Path+" is missing")
			continue
		case err != nil:
			wrong = append(wrong, f.Path+" cannot be inspected")
			continue
		}
		switch source := f.Source.(type) {
		case *agentv1.File_Absent:
			wrong = append(wrong, f.Path+" is there")
		case *agentv1.File_Link:
			if target, err := root.Readlink(strings.TrimPrefix(place, "/")); err != nil || target != source.Link {
				wrong = append(wrong, fmt.Sprintf("%s is not a link to %s", f.Path, source.Link))
			}
		case *agentv1.File_Directory:
			if !info.IsDir() {
				wrong = append(wrong, f.Path+" is not a directory")
			}
		case *agentv1.File_Content:
			if content, err := p.Host.ReadFile(f.Path); err != nil || !info.Mode().IsRegular() || !bytes.Equal(content, source.Content) {
				wrong = append(wrong, f.Path+" has other content")
			}
		default:
			if !info.Mode().IsRegular() {
				wrong = append(wrong, f.Path+" is not a regular file")
			}
		}
	}
	return prove.Mismatch(expected, wrong, prove.Repairs)
}
