package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
)

func newEdit(o *options) *cobra.Command {
	var f applyFlags
	cmd := &cobra.Command{
		Use:   "edit KIND NAME",
		Short: "Change an object in your editor",
		Long: `Open an object's manifest in $VISUAL, $EDITOR or vi, then apply it as "provisionr apply" does.

The edit is refused if someone else has changed the object meanwhile. Unless the command succeeds,
your text is kept in a file whose name is printed.`,
		Example:           `  provisionr edit pool web`,
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: o.completeObjects,
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, names, err := parseObjects(args)
			if err != nil {
				return err
			}
			if len(names) != 1 || !slices.Contains(manifestKinds, r.name) {
				return errs.New(errs.Invalid, "cannot edit %s", strings.Join(args, " ")).WithHint("name one object among: %s", strings.Join(manifestKinds, ", "))
			}
			return runEdit(ctx, c, o.streams, f, r, names[0])
		}),
	}
	f.wait.register(cmd)
	f.text.register(cmd)
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "do not wait for a pool to become ready")
	return cmd
}

func runEdit(ctx context.Context, c *client, s Streams, f applyFlags, r resource, name string) (err error) {
	_, original, err := currentManifest(ctx, c, r, name)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp("", "provisionr-"+name+"-*.yaml")
	if err == nil {
		_, err = file.Write(original)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return errs.New(errs.Internal, "cannot write the manifest to edit: %w", err)
	}
	defer func() {
		if err != nil {
			fmt.Fprintf(s.Err, "your edit is kept in %s\n", file.Name())
		} else {
			err = os.Remove(file.Name())
		}
	}()
	edited, err := editFile(ctx, s, file.Name(), original)
	if err != nil {
		return err
	}
	if edited == nil {
		fmt.Fprintln(s.Err, "nothing was changed")
		return nil
	}
	// A rollout changes a pool's version too, so the manifests are compared. The new version covers the time until the commit.
	current, text, err := currentManifest(ctx, c, r, name)
	switch {
	case err != nil:
		return err
	case len(edited) != 1 || manifestName(edited[0]) != manifestName(current):
		return errs.New(errs.Invalid, "cannot apply the edit: it must contain %s and nothing else", manifestName(current)).
			WithHint("create other objects with `provisionr apply`")
	case !bytes.Equal(text, original):
		return errs.New(errs.Conflict, "cannot apply the edit: %s has changed meanwhile", manifestName(current)).
			WithHint("compare them with `provisionr diff -f %s`", file.Name())
	}
	spec.Metadata(edited[0]).Version = spec.Metadata(current).GetVersion()
	return runApply(ctx, c, s, f, edited)
}

func currentManifest(ctx context.Context, c *client, r resource, name string) (*provisionrv1.Object, []byte, error) {
	items, err := r.fetch(ctx, c, "", false)
	if err != nil {
		return nil, nil, err
	}
	if items, err = selectByName(items, r.view(), []string{name}); err != nil {
		return nil, nil, err
	}
	object := objectOf(items[0])
	text, err := spec.Manifest(object)
	return object, text, err
}

// editFile runs the editor and parses the result, which is nil if the file is unchanged or empty. At a terminal, it offers to
// correct an invalid manifest.
func editFile(ctx context.Context, s Streams, path string, original []byte) ([]*provisionrv1.Object, error) {
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"), "vi")
	for {
		if err := runAttached(ctx, s, "sh", []string{"-c", editor + ` "$1"`, "editor", path}); err != nil {
			return nil, errs.New(errs.Invalid, "the editor %s failed: %v", editor, err).WithHint("choose an editor with $EDITOR")
		}
		source, err := readSource(path)
		if err != nil || bytes.Equal(source.Data, original) || len(bytes.TrimSpace(source.Data)) == 0 {
			return nil, err
		}
		objects, err := spec.ParseAll([]spec.Source{source}, spec.Options{Done: ctx.Done()})
		if err == nil || ctx.Err() != nil || !isTerminal(s.In) {
			return objects, err
		}
		printError(s.Err, err)
		if err := Confirm(ctx, s, false, "edit again?"); err != nil {
			return nil, err
		}
	}
}
