package plan

import (
	"cmp"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// fileKey returns a unique key for an entry of spec.files. An entry manages either a whole file or a part of one, such as a line.
func fileKey(f *provisionrv1.File) string { return f.GetPath() + "\n" + spec.PartName(f) }

// addFileLosses compares the old and new spec.files. It adds a line for each file or part of a file that is removed or overwritten, each change
// to a file that controls access (such as sudoers), and each mode that becomes more permissive.
func (l *lineList) addFileLosses(was, is []*provisionrv1.File) {
	for _, f := range difference(was, is, fileKey) {
		switch {
		case f.GetAbsent() && spec.IsPart(f):
			l.add("file %s gets back the removed lines that %s", f.GetPath(), spec.PartName(f))
		case f.GetLine() != "":
			l.add("file %s loses the line %q; what that replaced is restored", f.GetPath(), f.GetLine())
		case spec.IsPart(f):
			l.add("file %s loses its %s", f.GetPath(), spec.PartName(f))
		case f.GetIfMissing():
			l.add("file %s is no longer written to new machines; it stays where it exists", f.GetPath())
		case !f.GetAbsent():
			l.add("file %s is removed; the original, if any, is restored", f.GetPath())
		}
	}
	before := byKey(was, fileKey)
	for _, f := range is {
		switch old := before[fileKey(f)]; {
		// The entry was already absent, so nothing more is lost.
		case f.GetAbsent() && old.GetAbsent():
		case f.GetAbsent() && spec.IsPart(f):
			l.add("file %s loses the lines that %s", f.GetPath(), spec.PartName(f))
		case f.GetAbsent():
			l.add("file %s is deleted", f.GetPath())
		case old.GetIfMissing() && !f.GetIfMissing():
			l.add("file %s is overwritten, with what its program wrote", f.GetPath())
		}
	}
	for _, f := range is {
		old := before[fileKey(f)]
		isDeleted := f.GetAbsent() && !spec.IsPart(f)
		editsContent := !isDeleted && !f.GetDirectory()
		if editsContent && accessFile.MatchString(f.GetPath()) && !proto.Equal(old, f) {
			l.add("file %s changes who gets in, or what they may do", f.GetPath())
		}
		if old == nil || old.GetAbsent() || f.GetAbsent() || f.GetLink() != "" {
			continue
		}
		// The mask covers setuid, setgid, and read and write for group and others. Execute bits are ignored because they do not expose
		// content.
		if from, to := modeOf(old), modeOf(f); to&^from&0o6066 != 0 {
			l.add("file %s is opened to more accounts: its mode changes from %04o to %04o", f.GetPath(), from, to)
		}
	}
}

// modeOf returns the mode that a file has if the agent has created it.
func modeOf(f *provisionrv1.File) uint64 {
	standard := "644"
	switch {
	case f.GetDirectory():
		standard = "755"
	case state.ShowsSecret(f):
		standard = "600"
	}
	mode, _ := strconv.ParseUint(cmp.Or(f.GetMode(), standard), 8, 12) // Validation has checked it.
	return mode
}

// ifMissingWarnings warns of each changed entry that has ifMissing. Such a file is written only where it does not exist, so the change
// does not reach machines that already have the file.
func ifMissingWarnings(was, is []*provisionrv1.File) (warnings []string) {
	before := byKey(was, fileKey)
	for _, f := range is {
		if old := before[fileKey(f)]; f.GetIfMissing() && old != nil && !proto.Equal(old, f) {
			warnings = append(warnings, f.GetPath()+" has ifMissing: the change reaches only new machines, and those that lack the file")
		}
	}
	return warnings
}
