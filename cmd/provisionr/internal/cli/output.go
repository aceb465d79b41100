package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
)

// output is the -o flag.
type output struct{ format string }

func (f *output) register(cmd *cobra.Command, formats ...string) {
	if len(formats) == 0 {
		formats = []string{"table", "wide", "json", "yaml", "name"}
	}
	cmd.Flags().StringVarP(&f.format, "output", "o", formats[0], "output format: "+strings.Join(formats, ", "))
	// This fails only for an unknown flag, and the flag was just defined.
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp))
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if slices.Contains(formats, f.format) {
			return nil
		}
		return errs.New(errs.Invalid, "cannot print as %q", f.format).WithHint("-o takes %s", strings.Join(formats, ", "))
	}
}

// view is a list of objects and how to show them.
type view struct {
	kind   string // lower case and singular, as in -o name
	items  []proto.Message
	name   func(proto.Message) string
	header []string // columns from wide on are shown by -o wide only
	wide   int
	row    func(proto.Message) []any
	single bool // one object was asked for by name
}

func (v view) print(s Streams, f output) error {
	if len(v.items) == 0 && (f.format == "yaml" || f.format == "manifest") {
		return nil // The encoder rejects a stream without documents.
	}
	switch f.format {
	case "json":
		return v.json(s.Out)
	case "yaml":
		return writeYAML(s.Out, v.items...)
	case "manifest":
		return v.manifest(s.Out)
	case "name":
		for _, m := range v.items {
			fmt.Fprintf(s.Out, "%s/%s\n", v.kind, v.name(m))
		}
		return nil
	}
	if len(v.items) == 0 {
		fmt.Fprintf(s.Err, "there is no %s\n", v.kind)
		return nil
	}
	t := table{header: v.header}
	if f.format != "wide" {
		t.header = t.header[:v.wide]
	}
	for _, m := range v.items {
		t.add(v.row(m)[:len(t.header)]...)
	}
	return t.write(s.Out, colours(s.Out))
}

// json prints one object for one name, else an array.
func (v view) json(w io.Writer) error {
	var parts []string
	for _, m := range v.items {
		text, err := spec.MarshalJSON(m)
		if err != nil {
			return err
		}
		parts = append(parts, strings.TrimSpace(string(text)))
	}
	if v.single && len(parts) == 1 {
		fmt.Fprintln(w, parts[0])
		return nil
	}
	if len(parts) == 0 {
		fmt.Fprintln(w, "[]")
		return nil
	}
	for i, p := range parts {
		parts[i] = "  " + strings.ReplaceAll(p, "\n", "\n  ")
	}
	fmt.Fprintf(w, "[\n%s\n]\n", strings.Join(parts, ",\n"))
	return nil
}

// manifest prints objects as they could be applied.
func (v view) manifest(w io.Writer) error {
	var objects []*provisionrv1.Object
	for _, m := range v.items {
		objects = append(objects, objectOf(m))
	}
	text, err := spec.Manifest(objects...)
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}

// objectOf wraps a message of any kind in an Object.
func objectOf(m proto.Message) *provisionrv1.Object {
	o := &provisionrv1.Object{}
	fields := o.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == m.ProtoReflect().Descriptor() {
			o.ProtoReflect().Set(fields.Get(i), protoValue(m))
		}
	}
	return o
}

func dec[T uint32 | uint64 | int](n T) string { return strconv.FormatUint(uint64(n), 10) }

// message writes m as JSON or YAML, or calls text for any other format.
func (f *output) message(out io.Writer, m proto.Message, text func()) error {
	switch f.format {
	case "json":
		return writeJSON(out, m)
	case "yaml":
		return writeYAML(out, m)
	}
	text()
	return nil
}

func writeJSON(w io.Writer, m proto.Message) error {
	text, err := spec.MarshalJSON(m)
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

func writeYAML(w io.Writer, messages ...proto.Message) error {
	text, err := spec.Marshal(messages...)
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}
