package network

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newZoneKeys(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:   "keys [ORIGIN]",
		Short: "List DNSSEC keys and the next step for each",
		Args:  cobra.MaximumNArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			keys, err := zoneKeys(ctx, c, strings.Join(args, ""))
			if err != nil {
				return err
			}
			v := render.View{Kind: "key", Wide: 5, Name: func(m proto.Message) string { return keyName(m.(*provisionrv1.ZoneKeyInfo)) },
				Header: []string{"ZONE", "TAG", "STATE", "AGE", "NEXT", "DS"},
				Row: render.RowOf(func(k *provisionrv1.ZoneKeyInfo) []any {
					return []any{k.GetOrigin(), render.Decimal(k.GetTag()), k.GetState(), render.Age(k.GetSince()), k.GetNext(), k.GetDs()}
				})}
			return render.List(o.Streams, f, v, keys)
		}),
	}
	f.Register(cmd)
	return cmd
}

func keyName(k *provisionrv1.ZoneKeyInfo) string {
	return k.GetOrigin() + "/" + render.Decimal(k.GetTag())
}

func zoneKeys(ctx context.Context, c *session.Client, origin string) ([]*provisionrv1.ZoneKeyInfo, error) {
	r, err := c.Infra.ListZoneKeys(ctx, &provisionrv1.ListZoneKeysRequest{Origin: origin})
	return r.GetKeys(), err
}

func newDS(o *session.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "ds ORIGIN",
		Short: "Print the DS records to add to the parent zone",
		Long: `Print the DS records to add to the parent zone: one for the active key and, during a rollover, one
for its successor.`,
		Example: "  provisionr dns ds provisionr.internal",
		Args:    cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			keys, err := zoneKeys(ctx, c, args[0])
			if err != nil {
				return err
			}
			keys = slices.DeleteFunc(keys, func(k *provisionrv1.ZoneKeyInfo) bool { return k.GetState() == "retired" })
			if len(keys) == 0 {
				return errs.New(errs.NotFound, "zone %s is not signed", args[0]).WithHint("set spec.dnssec in its Zone; `provisionr dns keys` lists the signed zones")
			}
			for _, k := range keys {
				fmt.Fprintln(o.Streams.Out, k.GetDs())
			}
			return nil
		}),
	}
}

func newRollKey(o *session.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "roll ORIGIN",
		Short: "Start a DNSSEC key rollover",
		Long: `Publish a new DNSSEC key alongside the active one, and print its DS record.

The active key keeps signing. Add the DS record to the parent zone, wait for resolver caches to
expire, and then run "provisionr dns activate".

CDS and CDNSKEY records list both keys until then, and afterwards only the new one. A zone can have
five keys.`,
		Example: "  provisionr dns roll provisionr.internal",
		Args:    cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if _, err := c.Infra.RollZoneKey(ctx, &provisionrv1.RollZoneKeyRequest{Origin: args[0], RequestId: session.RequestID()}); err != nil {
				return err
			}
			keys, err := zoneKeys(ctx, c, args[0])
			if err != nil {
				return err
			}
			for _, k := range keys {
				if k.GetState() == "published" {
					fmt.Fprintln(o.Streams.Out, k.GetDs())
					fmt.Fprintf(o.Streams.Err, "published key %d: %s\n", k.GetTag(), k.GetNext())
				}
			}
			return nil
		}),
	}
}

func newActivateKey(o *session.Options) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "activate ORIGIN TAG",
		Short: "Start signing with a published DNSSEC key",
		Long: `Start signing with a published DNSSEC key. The previous key is retired, and removed two days later.

Add the new key's DS record to the parent zone first. The servers refuse while the parent has only
the DS records of other keys.`,
		Example: "  provisionr dns activate provisionr.internal 12345",
		Args:    cobra.ExactArgs(2),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			tag, err := strconv.ParseUint(args[1], 10, 16)
			if err != nil {
				return errs.New(errs.Invalid, "%q is not a key tag", args[1]).WithHint("see provisionr dns keys %s", args[0])
			}
			question := fmt.Sprintf("retire the active key of %s, and sign with key %d?", args[0], tag)
			if err := session.Confirm(ctx, o.Streams, yes, question); err != nil {
				return err
			}
			request := &provisionrv1.ActivateZoneKeyRequest{Origin: args[0], Tag: uint32(tag), RequestId: session.RequestID()}
			if _, err := c.Infra.ActivateZoneKey(ctx, request); err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "key %d of %s is active\n", tag, args[0])
			return nil
		}),
	}
	session.RegisterYes(cmd, &yes)
	return cmd
}
