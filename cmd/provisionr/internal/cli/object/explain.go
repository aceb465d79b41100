package object

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/docs/schema"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// NewExplain returns the command `explain`.
func NewExplain(o *session.Options) *cobra.Command {
	var recursive bool
	cmd := &cobra.Command{
		Use:   "explain [KIND[.FIELD]...]",
		Short: "Describe a field of the manifest, without a server",
		Example: `  provisionr explain pool.spec.safety
  provisionr explain zone --recursive`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeField,
		RunE: func(_ *cobra.Command, args []string) error {
			field, err := findField(strings.Join(args, ""))
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "%s (%s)\n", cmp.Or(strings.Join(args, ""), "manifest"), field.typeName())
			writeWrapped(o.Streams.Out, "  ", field.Description)
			if recursive {
				field.writeTree(o.Streams.Out, nil)
				return nil
			}
			object := field.element()
			for _, name := range object.names() {
				fmt.Fprintf(o.Streams.Out, "\n  %s\n", render.Bold.Paint(object.title(name), render.Colours(o.Streams.Out)))
				writeWrapped(o.Streams.Out, "      ", object.Properties[name].Description)
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "list all nested fields, without descriptions")
	return cmd
}

// schemaField is the part of JSON Schema that describes a manifest's field.
type schemaField struct {
	Defs        map[string]*schemaField `json:"$defs"`
	Ref         string                  `json:"$ref"`
	Description string
	// Type is a name, or a list of names of which the first is the usual one.
	Type       any
	Pattern    string
	Enum       []any
	Items      *schemaField
	Properties map[string]*schemaField
	Required   []string
	// AnyOf lists the forms of a field. The last is the full one.
	AnyOf []*schemaField

	target *schemaField // The definition that Ref points to.
}

// findField resolves a path such as pool.spec.safety. The fields of the empty path are the kinds.
func findField(fieldPath string) (*schemaField, error) {
	field := &schemaField{}
	if err := json.Unmarshal(schema.JSON, field); err != nil {
		return nil, errs.New(errs.Internal, "cannot read the schema: %w", err)
	}
	for _, def := range field.Defs {
		def.resolveRefs(field.Defs)
	}
	field.Properties = map[string]*schemaField{}
	for _, kind := range spec.Kinds() {
		field.Properties[strings.ToLower(kind)] = field.Defs[kind]
	}
	for _, step := range strings.FieldsFunc(fieldPath, func(r rune) bool { return r == '.' }) {
		names := field.element().names()
		wanted := strings.NewReplacer("-", "", "_", "", "[]", "").Replace(step)
		if field.Defs != nil {
			wanted = strings.TrimSuffix(wanted, "s") // Kinds may be plural, as in `get`.
		}
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, wanted) })
		if i < 0 {
			return nil, errs.New(errs.NotFound, "cannot explain %s: %q is unknown", fieldPath, step).
				WithHint("the choices there are: %s", cmp.Or(strings.Join(names, ", "), "none"))
		}
		field = field.element().Properties[names[i]]
	}
	return field, nil
}

func (f *schemaField) resolveRefs(defs map[string]*schemaField) {
	if len(f.AnyOf) > 0 {
		f.Ref = cmp.Or(f.Ref, f.AnyOf[len(f.AnyOf)-1].Ref)
	}
	f.target = defs[path.Base(f.Ref)]
	if f.Items != nil {
		f.Items.resolveRefs(defs)
	}
	for _, p := range f.Properties {
		p.resolveRefs(defs)
	}
}

// element returns the schema of the field's value, following references and the item types of lists.
func (f *schemaField) element() *schemaField {
	if next := cmp.Or(f.Items, f.target); next != nil {
		return next.element()
	}
	return f
}

func (f *schemaField) names() []string { return slices.Sorted(maps.Keys(f.Properties)) }

func (f *schemaField) title(name string) string {
	if slices.Contains(f.Required, name) {
		return name + " (" + f.Properties[name].typeName() + ", required)"
	}
	return name + " (" + f.Properties[name].typeName() + ")"
}

func (f *schemaField) typeName() string {
	switch types, _ := f.Type.([]any); {
	case f.Items != nil:
		return "list of " + f.Items.typeName()
	case f.target != nil, f.Properties != nil:
		return "object"
	case len(f.Enum) > 0:
		return strings.Join(strings.Fields(fmt.Sprintln(f.Enum...)), "|")
	case strings.Contains(f.Pattern, "ns|us|ms"):
		return "duration"
	case len(types) > 0:
		return fmt.Sprint(types[0])
	case f.Type == "object":
		return "map"
	}
	return fmt.Sprint(f.Type)
}

// writeTree lists the nested fields. It does not descend into an object that contains itself.
func (f *schemaField) writeTree(w io.Writer, parents []*schemaField) {
	if f = f.element(); slices.Contains(parents, f) {
		return
	}
	for _, name := range f.names() {
		fmt.Fprintln(w, strings.Repeat("  ", len(parents)+1)+f.title(name))
		f.Properties[name].writeTree(w, append(parents, f))
	}
}

// writeWrapped writes a paragraph in lines of at most 100 columns.
func writeWrapped(w io.Writer, indent, text string) {
	for words := strings.Fields(text); len(words) > 0; {
		line := indent + words[0]
		for words = words[1:]; len(words) > 0 && len(line)+len(words[0]) < 100; words = words[1:] {
			line += " " + words[0]
		}
		fmt.Fprintln(w, line)
	}
}

func completeField(_ *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	parent := typed[:strings.LastIndexByte(typed, '.')+1]
	field, err := findField(parent)
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return completions(parent, field.element().names(), typed), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}
