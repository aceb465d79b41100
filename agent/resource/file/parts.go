package file

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file/internal/parts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxEdited limits the size of a file in which the manifest manages only parts, that is, single lines and blocks.
const maxEdited = 1 << 20

// edits records what the agent has changed in such a file, so that it can be undone.
type edits struct {
	Changes []parts.Change `json:"changes"`
	// Before has the original mode and owner. It is set if the manifest gives a mode, owner or group.
	Before *host.Attributes `json:"before,omitempty"`
}

func readEdits(h *host.Host) (map[string]edits, error) {
	all := map[string]edits{}
	err := conffile.LoadJSON(h, conffile.EditsPath, conffile.MaxRecord, &all)
	return all, err
}

// saveEdits stores the edits of a path, or deletes them if e is nil.
func saveEdits(h *host.Host, path string, e *edits) error {
	all, err := readEdits(h)
	if err != nil {
		return err
	}
	if delete(all, path); e != nil {
		all[path] = *e
	}
	return conffile.SaveJSON(h, conffile.EditsPath, all)
}

// plannedEdit is a planned edit: the resulting file, with the recorded edits before and after.
type plannedEdit struct {
	// file has the mode and owner that the agent found. It is Absent if there is nothing to edit.
	file               conffile.File
	oldEdits, newEdits edits
}

// edit plans the content of path: the file at source with the wanted parts in place of the earlier ones. It writes nothing.
func edit(h *host.Host, path, source string, wanted []parts.Part) (*plannedEdit, error) {
	all, err := readEdits(h)
	if err != nil {
		return nil, err
	}
	e := &plannedEdit{file: conffile.File{Path: path}, oldEdits: all[path]}
	now, err := conffile.Save(h, source)
	switch adds := slices.ContainsFunc(wanted, func(p parts.Part) bool { return p.Line+p.Block != "" }); {
	case err != nil:
		return nil, err
	case now.Absent && adds:
		return nil, errs.New(errs.NotFound, "cannot edit %s: it does not exist", path).
			WithHint("list the package that has the file, or give its whole content")
	// There is nothing to edit: the file is missing and no part adds text, or it is a link and no parts are wanted.
	case now.Absent, now.Link != "" && len(wanted) == 0:
		e.file.Absent = true
		return e, nil
	case now.Link != "":
		return nil, errs.New(errs.Conflict, "cannot edit %s: it is a link to %s", path, now.Link).WithHint("name the file that it leads to")
	}
	content, changes, err := parts.Edit(string(now.Content), wanted, e.oldEdits.Changes)
	if err != nil {
		return nil, errs.New(errs.Conflict, "cannot edit %s: %w", path, err).WithHint("mend the file on the machine, or the entry")
	}
	if max(len(now.Content), len(content)) > maxEdited {
		return nil, errs.New(errs.Conflict, "cannot edit %s: it has more than %d MiB", path, maxEdited>>20)
	}
	e.newEdits.Changes, e.file.Content = changes, []byte(content)
	e.file.Mode, e.file.Owner = conffile.Mode(now.Mode), &host.Owner{UID: now.UID, GID: now.GID}
	// An earlier manifest overrode the mode or owner, so start from the original values.
	if before := e.oldEdits.Before; before != nil {
		e.file.Mode, e.file.Owner = before.Mode, before.Owner
	}
	e.file.Mode = cmp.Or(e.file.Mode, 0o400) // No permission at all would be taken for the default, which lets everybody read.
	return e, nil
}

// renderParts returns the file's parts, without those whose template yields nothing, and a label naming the secrets in them.
func (f *file) renderParts(ctx context.Context) (list []parts.Part, secrets string, err error) {
	for _, p := range f.spec.GetParts().GetParts() {
		text := p.Line + p.Block
		if p.Render && text != "" {
			rendered, label, err := f.contents.Template(ctx, f.spec.Path, text)
			if err != nil {
				return nil, "", err
			}
			if text, secrets = string(rendered), cmp.Or(secrets, label); text == "" {
				continue
			}
		}
		one := parts.Part{Line: text, Match: pattern(p.Match), Before: pattern(p.InsertBefore), Marker: p.Marker, Comment: p.Comment}
		if p.Block != "" {
			one.Line, one.Block = "", text
		}
		list = append(list, one)
	}
	return list, secrets, nil
}

// pattern compiles what validate has accepted. It returns nil for "".
func pattern(text string) *regexp.Regexp {
	if text == "" {
		return nil
	}
	return regexp.MustCompile(text)
}

func isPattern(text string) bool {
	_, err := regexp.Compile(text)
	return err == nil
}

// mergeParts sets the wanted content to the file's current content with the parts applied. If the agent has so far managed the whole
// file, it starts from the saved original.
func (f *file) mergeParts() (err error) {
	source := f.want.Path
	if f.managed.has(source) {
		source = conffile.Original(f.host, source)
	}
	if f.editing, err = edit(f.host, f.want.Path, source, f.parts); err == nil {
		f.want.Content = f.editing.file.Content
	}
	return err
}

// partsFile returns the edited file with the mode and owner that the manifest gives.
func (f *file) partsFile() (*conffile.File, error) {
	want := f.editing.file
	given, err := f.accounts.Owner(f.spec.Path, f.spec.Owner, f.spec.Group)
	if err != nil || want.Absent {
		return &want, err
	}
	if f.spec.Owner == "" {
		given.UID = want.Owner.UID
	}
	if f.spec.Group == "" {
		given.GID = want.Owner.GID
	}
	want.Owner, want.Mode, want.Secret = &given, cmp.Or(mode(f.spec), want.Mode), f.want.Secret
	return &want, nil
}

func (f *file) compareParts() (string, error) {
	want, err := f.partsFile()
	if err != nil {
		return err.Error(), nil // An owner that does not exist yet is a difference, not an error.
	}
	text, err := conffile.Check(f.host, want)
	// The agent has so far managed the whole file. Report a difference so that Apply updates its records.
	if text == "" && f.managed.has(want.Path) {
		text = want.Path + ": only parts of it are listed now"
	}
	return text, err
}

// writeParts records the old and the new changes before it writes, so that a crash loses neither.
func (f *file) writeParts(ctx context.Context) error {
	want, err := f.partsFile()
	if err != nil {
		return err
	}
	if want.Absent {
		return f.managed.disown(want.Path)
	}
	e := f.editing
	if f.spec.Mode != 0 || f.spec.Owner != "" || f.spec.Group != "" {
		e.newEdits.Before = &host.Attributes{Mode: e.file.Mode, Owner: e.file.Owner}
	}
	both := edits{Changes: slices.Clone(e.oldEdits.Changes), Before: cmp.Or(e.newEdits.Before, e.oldEdits.Before)}
	for _, c := range e.newEdits.Changes {
		if !slices.ContainsFunc(e.oldEdits.Changes, func(old parts.Change) bool { return old.Part == c.Part }) {
			both.Changes = append(both.Changes, c)
		}
	}
	if err := saveEdits(f.host, want.Path, &both); err != nil {
		return err
	}
	if err := f.recordPendingWrite(ctx); err != nil {
		return err
	}
	if err := conffile.Apply(f.host, want); err != nil {
		return err
	}
	return errors.Join(f.managed.disown(want.Path), saveEdits(f.host, want.Path, &e.newEdits))
}

// hasParts reports whether the agent has edited a file.
func hasParts(h *host.Host, path string) bool {
	all, _ := readEdits(h) // The next write reports the error.
	_, ok := all[path]
	return ok
}

// removeParts takes the agent's parts out of a file, if it has any.
func removeParts(h *host.Host, path string) error {
	if !hasParts(h, path) {
		return nil
	}
	e, err := edit(h, path, path, nil)
	if err != nil {
		return err
	}
	if !e.file.Absent {
		if err := conffile.Apply(h, &e.file); err != nil {
			return err
		}
	}
	return saveEdits(h, path, nil)
}

// onlyRemoves reports whether all of a file's parts remove text, so that a missing file satisfies them.
func onlyRemoves(f *agentv1.File) bool {
	adds := func(p *agentv1.Part) bool { return p.Line+p.Block != "" }
	return f.GetParts() != nil && !slices.ContainsFunc(f.GetParts().Parts, adds)
}
