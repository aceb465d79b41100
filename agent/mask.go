package agent

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/link"
	"github.com/provisionr/provisionr/internal/text/mask"
)

// quotingFields are the fields of reports and answers that may quote a program. Names stay as they are, because servers act on them.
var quotingFields = []protoreflect.Name{"cause", "diff", "error", "evidence", "found", "message"}

// masked returns a message without the machine's secrets. Every report and every answer to a server passes through it.
func masked[M proto.Message](h *host.Host, m M) M {
	if masks := h.Masks(); len(masks) > 0 {
		m = proto.CloneOf(m)
		maskFields(masks, m.ProtoReflect())
	}
	return m
}

func maskFields(masks mask.Set, m protoreflect.Message) {
	for f, v := range m.Range {
		switch {
		case f.IsList():
			for i := range v.List().Len() {
				v.List().Set(i, maskValue(masks, f, v.List().Get(i)))
			}
		case !f.IsMap():
			m.Set(f, maskValue(masks, f, v))
		}
	}
}

func maskValue(masks mask.Set, f protoreflect.FieldDescriptor, v protoreflect.Value) protoreflect.Value {
	switch {
	case f.Kind() == protoreflect.MessageKind:
		maskFields(masks, v.Message())
	case f.Kind() == protoreflect.StringKind && slices.Contains(quotingFields, f.Name()):
		// A binary secret may match a part of a character.
		return protoreflect.ValueOfString(strings.ToValidUTF8(masks.ReplaceClipped(v.String()), "?"))
	}
	return v
}

// maskedJournal runs operators' commands, and masks the output of journalctl, with which logs are read. That of other programs must
// arrive unchanged: it may be a file that is being copied.
type maskedJournal struct {
	link.Runner
	host *host.Host
}

// Stream implements link.Runner.
func (r maskedJournal) Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (int, error) {
	if c.Path != "journalctl" {
		return r.Runner.Stream(ctx, c, stdout, stderr)
	}
	w := &journalWriter{Writer: mask.Set{}.Writer(stdout), host: r.host}
	exit, err := r.Runner.Stream(ctx, c, w, stderr)
	return exit, errors.Join(err, w.Close())
}

// journalWriter also masks the secrets that arrive while a log is followed.
type journalWriter struct {
	*mask.Writer
	host  *host.Host
	known mask.Set
}

func (w *journalWriter) Write(p []byte) (int, error) {
	if masks := w.host.Masks(); !maps.Equal(masks, w.known) {
		w.known = masks
		w.Include(masks.ForJournal())
	}
	return w.Writer.Write(p)
}
