package object

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/api/query"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// fetch lists the objects of one kind. pool restricts machines, slots and events to a pool, and gone includes deleted machines.
type fetch func(ctx context.Context, c *session.Client, pool string, gone bool) ([]proto.Message, error)

// Resource is a kind that `get` supports.
type Resource struct {
	Name    string
	Aliases []string
	Fetch   fetch
	View    func() render.View
	// Message is an empty object of the kind.
	Message proto.Message
}

// ManifestKinds are the kinds that manifests declare.
var ManifestKinds = []string{"pools", "zones", "networks", "providers", "users", "vpns", "vpn-peers", "workflows"}

// GetFlags are the flags of commands that list objects.
type GetFlags struct {
	output         render.Output
	pool           string
	gone, watch    bool
	labels, fields string
}

// RegisterSelectors adds -l and --field-selector.
func (f *GetFlags) RegisterSelectors(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&f.labels, "selector", "l", "", "only objects with these labels, such as env=prod,tier!=db")
	cmd.Flags().StringVar(&f.fields, "field-selector", "", "only objects with these fields, such as status.phase!=ready")
}

func (f *GetFlags) registerFollow(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.watch, "follow", "w", false, "after listing, print each change until Ctrl-C")
}

// Labelled reports whether the objects of a kind can have labels.
func (r Resource) Labelled() bool {
	return r.Message.ProtoReflect().Descriptor().Fields().ByName("metadata") != nil
}

// Select returns the names of the objects that match the command's --selector. If names is not empty, it considers only these objects.
// It returns an error if nothing matches.
func (r Resource) Select(ctx context.Context, c *session.Client, cmd *cobra.Command, names []string) ([]string, error) {
	selector, err := target.Selector(cmd, r.Message)
	if err != nil {
		return nil, err
	}
	items, err := r.matching(ctx, c, GetFlags{}, selector, names)
	var selected []string
	for _, m := range items {
		selected = append(selected, r.View().Name(m))
	}
	if err == nil && len(selected) == 0 {
		err = errs.New(errs.NotFound, "none of the %s matches the selector", r.Name).WithHint("`provisionr get %s -o yaml` shows the labels", r.Name)
	}
	return selected, err
}

func (r Resource) matching(ctx context.Context, c *session.Client, f GetFlags, selector query.Selector, names []string) ([]proto.Message, error) {
	items, err := r.Fetch(ctx, c, f.pool, f.gone)
	if err == nil && len(names) > 0 {
		items, err = SelectByName(items, r.View(), names)
	}
	return slices.DeleteFunc(items, func(m proto.Message) bool { return !selector.Matches(m) }), err
}

// selector parses the label and field selectors. The CLI applies them itself, because they also filter the changes that --follow
// prints.
func (f *GetFlags) selector(r Resource) (query.Selector, error) {
	return query.NewSelector(r.Message.ProtoReflect().Descriptor(), f.labels, f.fields)
}

// NewGet returns the command `get`.
func NewGet(o *session.Options) *cobra.Command {
	var f GetFlags
	cmd := &cobra.Command{Use: "get KIND [NAME...]", Short: "List objects of a kind",
		Long: "List all objects of a kind, or the named ones. With \"-o manifest\", the output can be applied again." + `

--follow continues on another server if one fails, and may merge changes in quick succession. With
"-o json", each of its lines is {"event": ..., "object": ...}.

A machine has the labels that its pool has now, while its cloud instance keeps the tags that it was
launched with. Only get and wait ignore an empty selector; other commands refuse it.`,
		Example: `  provisionr get pools
  provisionr get pool/web -o manifest
  provisionr get machines pool/web --follow`,
		Args: cobra.ArbitraryArgs,
	}
	// This runs only if the first argument is not the name of a subcommand.
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, names, err := ParseArgs(ctx, target.NewResolver(c, cmd), args)
			switch {
			case err != nil:
				return err
			case f.output.Format == "manifest" && !slices.Contains(ManifestKinds, r.Name):
				return errs.New(errs.Invalid, "cannot print %s as a manifest", r.Name).WithHint("use -o yaml")
			}
			return runGet(ctx, c, o.Streams, r, f, names)
		})(cmd, args)
	}
	f.output.Register(cmd, "table", "wide", "json", "yaml", "name", "manifest")
	f.RegisterSelectors(cmd)
	f.registerFollow(cmd)
	for _, r := range resources() {
		var f GetFlags
		sub := &cobra.Command{
			Use:               r.Name + " [NAME...]",
			Aliases:           r.Aliases,
			Short:             "List " + r.Name,
			ValidArgsFunction: CompleteNames(o, r.Name),
		}
		sub.RunE = o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			names, err := r.Names(ctx, target.NewResolver(c, sub), args)
			if err != nil {
				return err
			}
			return runGet(ctx, c, o.Streams, r, f, names)
		})
		formats := []string{"table", "wide", "json", "yaml", "name"}
		if slices.Contains(ManifestKinds, r.Name) {
			formats = append(formats, "manifest")
		}
		f.output.Register(sub, formats...)
		f.RegisterSelectors(sub)
		if slices.Contains(WatchedKinds, r.Name) {
			f.registerFollow(sub)
		}
		if slices.Contains([]string{"machines", "slots", "events"}, r.Name) {
			sub.Flags().StringVar(&f.pool, "pool", "", "only objects in this pool")
		}
		if r.Name == "machines" {
			sub.Flags().BoolVar(&f.gone, "gone", false, "include recently deleted machines")
		}
		cmd.AddCommand(sub)
	}
	return cmd
}

// NewListCommand returns a shortcut for `get KIND`, such as `token list`.
func NewListCommand(o *session.Options, use, short, kind string) *cobra.Command {
	var f GetFlags
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + `. This is a shortcut for "provisionr get ` + kind + `".`, Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			return runGet(ctx, c, o.Streams, Kind(kind), f, nil)
		}),
	}
	f.output.Register(cmd)
	return cmd
}

func runGet(ctx context.Context, c *session.Client, s render.Streams, r Resource, f GetFlags, names []string) error {
	if f.watch {
		return runWatch(ctx, c, s, r, f, names)
	}
	selector, err := f.selector(r)
	if err != nil {
		return err
	}
	v := r.View()
	if v.Items, err = r.matching(ctx, c, f, selector, names); err != nil {
		return err
	}
	v.Single = len(names) == 1 && !canMatchSeveral(v, names[0])
	return v.Print(s, f.output)
}

// metadataName reads the name out of the metadata.
func metadataName[T interface{ GetMetadata() *provisionrv1.Metadata }](m proto.Message) string {
	t, _ := m.(T)
	return t.GetMetadata().GetName()
}

// getSlots lists slots, which are the stable machine identities in a pool, such as web-1. The API has no method for that, so it reads
// the watch stream up to the first bookmark, which marks the end of the initial listing.
func getSlots(ctx context.Context, c *session.Client, pool string, _ bool) ([]proto.Message, error) {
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
			return render.Messages(out), nil
		}
	}
}

// ManifestName returns an object's name as KIND/NAME, such as pool/web.
func ManifestName(o *provisionrv1.Object) string {
	return strings.ToLower(spec.KindOf(o)) + "/" + spec.Name(o)
}
