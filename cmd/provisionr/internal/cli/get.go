package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/query"
	"github.com/provisionr/provisionr/internal/spec"
)

// fetch asks for the objects of a kind; pool and gone select machines, slots and events.
type fetch func(ctx context.Context, c *client, pool string, gone bool) ([]proto.Message, error)

// resource is a kind that `get` supports.
type resource struct {
	name    string
	aliases []string
	fetch   fetch
	view    func() view
	// message is an empty object of the kind.
	message proto.Message
}

// manifestKinds are the kinds that manifests declare.
var manifestKinds = []string{"pools", "zones", "networks", "providers", "users", "vpns", "vpn-peers", "workflows"}

type getFlags struct {
	output         output
	pool           string
	gone, watch    bool
	labels, fields string
}

func (f *getFlags) registerSelectors(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&f.labels, "selector", "l", "", "only objects with these labels, such as env=prod,tier!=db")
	cmd.Flags().StringVar(&f.fields, "field-selector", "", "only objects with these fields, such as status.phase!=ready")
}

// selector is applied by the CLI, because older servers would ignore it and return everything.
func (f *getFlags) selector(r resource) (query.Selector, error) {
	return query.NewSelector(r.message.ProtoReflect().Descriptor(), f.labels, f.fields)
}

func newGet(o *options) *cobra.Command {
	cmd := &cobra.Command{Use: "get KIND [NAME...]", Short: "List objects of a kind",
		Long: "List all objects of a kind, or the named ones. With -o manifest, the output can be applied again.",
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	for _, r := range resources() {
		var f getFlags
		sub := &cobra.Command{
			Use:     r.name + " [NAME...]",
			Aliases: r.aliases,
			Short:   "List " + r.name,
			RunE: o.run(func(ctx context.Context, c *client, args []string) error {
				return runGet(ctx, c, o.streams, r, f, args)
			}),
			ValidArgsFunction: o.completeNames(r),
		}
		formats := []string{"table", "wide", "json", "yaml", "name"}
		if slices.Contains(manifestKinds, r.name) {
			formats = append(formats, "manifest")
		}
		f.output.register(sub, formats...)
		f.registerSelectors(sub)
		if slices.Contains(watchedKinds, r.name) {
			sub.Flags().BoolVarP(&f.watch, "watch", "w", false, "after listing, print each change until Ctrl-C")
		}
		if slices.Contains([]string{"machines", "slots", "events"}, r.name) {
			sub.Flags().StringVar(&f.pool, "pool", "", "only objects in this pool")
		}
		if r.name == "machines" {
			sub.Flags().BoolVar(&f.gone, "gone", false, "include recently deleted machines")
		}
		cmd.AddCommand(sub)
	}
	return cmd
}

// newListCommand returns a shortcut for `get KIND`, such as `token list`.
func (o *options) newListCommand(use, short, kind string) *cobra.Command {
	var f getFlags
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			return runGet(ctx, c, o.streams, resourceOf(kind), f, nil)
		}),
	}
	f.output.register(cmd)
	return cmd
}

func runGet(ctx context.Context, c *client, s Streams, r resource, f getFlags, names []string) error {
	if f.watch {
		return runWatch(ctx, c, s, r, f, names)
	}
	selector, err := f.selector(r)
	if err != nil {
		return err
	}
	items, err := r.fetch(ctx, c, f.pool, f.gone)
	if err != nil {
		return err
	}
	v := r.view()
	if len(names) > 0 {
		if items, err = selectByName(items, v, names); err != nil {
			return err
		}
	}
	v.items = slices.DeleteFunc(items, func(m proto.Message) bool { return !selector.Matches(m) })
	v.single = len(names) == 1
	return v.print(s, f.output)
}

// selectByName selects items by name.
func selectByName(items []proto.Message, v view, names []string) ([]proto.Message, error) {
	var out []proto.Message
	for _, name := range names {
		i := slices.IndexFunc(items, func(m proto.Message) bool { return v.hasName(m, name) })
		if i < 0 {
			return nil, errs.New(errs.NotFound, "cannot find %s %q", v.kind, name)
		}
		out = append(out, items[i])
	}
	return out, nil
}

// hasName also accepts a machine's ID and FQDN.
func (v view) hasName(m proto.Message, name string) bool {
	machine, ok := m.(*provisionrv1.Machine)
	return v.name(m) == name || ok && (machine.GetMetadata().GetName() == name || machine.GetSpec().GetFqdn() == name)
}

// parseObjects reads "KIND [NAME...]" or "KIND/NAME...", which is what -o name prints.
func parseObjects(args []string) (resource, []string, error) {
	kind, _, slash := strings.Cut(args[0], "/")
	r := resourceOf(kind)
	if r.fetch == nil {
		return r, nil, errs.New(errs.Invalid, "unknown kind %q", kind).WithHint("use one of: %s", strings.Join(resourceNames(), ", "))
	}
	if !slash {
		args = args[1:]
	}
	var names []string
	for _, arg := range args {
		name := strings.TrimPrefix(arg, kind+"/")
		if name == "" || strings.Contains(name, "/") {
			return r, nil, errs.New(errs.Invalid, "%q does not name one of the %s", arg, r.name).WithHint("name objects of one kind")
		}
		names = append(names, name)
	}
	return r, names, nil
}

func resourceNames() []string {
	var names []string
	for _, r := range resources() {
		names = append(names, r.name)
	}
	return names
}

// messages converts a typed slice to []proto.Message.
func messages[T proto.Message](list []T) []proto.Message {
	out := make([]proto.Message, 0, len(list))
	for _, m := range list {
		out = append(out, m)
	}
	return out
}

// namedBy reads the name out of the metadata.
func namedBy[T interface{ GetMetadata() *provisionrv1.Metadata }](m proto.Message) string {
	t, _ := m.(T)
	return t.GetMetadata().GetName()
}

// rowOf makes a row function for one type of message.
func rowOf[T proto.Message](row func(T) []any) func(proto.Message) []any {
	return func(m proto.Message) []any {
		t, _ := m.(T)
		return row(t)
	}
}

func resourceOf(name string) resource {
	for _, r := range resources() {
		if r.name == name || slices.Contains(r.aliases, name) {
			return r
		}
	}
	return resource{}
}

// slots reads the watch stream up to its first bookmark, because the API has no method that lists slots.
func slots(ctx context.Context, c *client, pool string) ([]*provisionrv1.Slot, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := provisionrv1.NewWatchServiceClient(c).Watch(ctx, &provisionrv1.WatchRequest{Kinds: []string{"slots"}, Pool: pool})
	if err != nil {
		return nil, err
	}
	var out []*provisionrv1.Slot
	for {
		delta, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		switch d := delta.Delta.(type) {
		case *provisionrv1.WatchResponse_Put:
			if s := d.Put.GetSlot(); s != nil {
				out = append(out, s)
			}
		case *provisionrv1.WatchResponse_Relist:
			out = nil
		case *provisionrv1.WatchResponse_Bookmark:
			slices.SortFunc(out, func(a, b *provisionrv1.Slot) int {
				return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Index, b.Index))
			})
			return out, nil
		}
	}
}

// manifestName returns an object's name as KIND/NAME, such as pool/web.
func manifestName(o *provisionrv1.Object) string {
	return strings.ToLower(spec.KindOf(o)) + "/" + spec.Name(o)
}
