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

// programOutputFields are the fields of reports and answers that may quote a program's output, and hence a secret. Fields that contain
// names are not masked, because servers act on them.
var programOutputFields = []protoreflect.Name{"cause", "diff", "error", "evidence", "found", "message"}

// maskSecrets returns m with the machine's secrets masked, without modifying the original. Every report and every answer to a server
// passes through it.
func maskSecrets[M proto.Message](h *host.Host, m M) M {
	if masks := h.Masks(); len(masks.Set) > 0 || masks.Earlier != nil {
		m = proto.CloneOf(m)
		maskFields(masks, m.ProtoReflect())
	}
	return m
}

func maskFields(masks mask.Masker, m protoreflect.Message) {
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

func maskValue(masks mask.Masker, f protoreflect.FieldDescriptor, v protoreflect.Value) protoreflect.Value {
	switch {
	case f.Kind() == protoreflect.MessageKind:
		maskFields(masks, v.Message())
	case f.Kind() == protoreflect.StringKind && slices.Contains(programOutputFields, f.Name()):
		// Masking a binary secret may split a multi-byte character, and proto strings must be valid UTF-8.
		return protoreflect.ValueOfString(strings.ToValidUTF8(masks.In(v.String()).ReplaceClipped(v.String()), "?"))
	}
	return v
}

// maskedJournal runs operators' commands, and masks secrets in the output of journalctl, which is used to read logs. The output of
// other programs must arrive unchanged, because it may be a file that is being copied.
type maskedJournal struct {
	link.Runner
	host *host.Host
}

// Stream runs c and returns its exit status. If c is journalctl, secrets are masked in its standard output.
func (r maskedJournal) Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (int, error) {
	if c.Path != "journalctl" {
		return r.Runner.Stream(ctx, c, stdout, stderr)
	}
	w := &journalWriter{Writer: mask.Set{}.Writer(stdout), host: r.host}
	exit, err := r.Runner.Stream(ctx, c, w, stderr)
	return exit, errors.Join(err, w.Close())
}

// journalWriter masks secrets in a log, including secrets that the machine receives while the log is being followed.
type journalWriter struct {
	*mask.Writer
	host  *host.Host
	known mask.Set
}

func (w *journalWriter) Write(p []byte) (int, error) {
	if present := w.host.PresentMasks(); w.known == nil || !maps.Equal(present, w.known) {
		w.known = present
		w.Include(present.ForJournal())
		w.IncludeEarlier(w.host.Masks().Earlier)
	}
	return w.Writer.Write(p)
}
