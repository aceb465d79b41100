package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// record implements the provisionr_dns_record resource, which manages the static DNS records of one name in a zone.
type record struct{ resourceClient }

func newRecord() resource.Resource { return &record{} }

func (*record) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_dns_record"
}

func (*record) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema.Attributes, resp.Schema.Blocks = messageSchema((&provisionrv1.StaticRecord{}).ProtoReflect().Descriptor())
	resp.Schema.Attributes["zone"] = identifierAttribute("The name of the zone, for example default.")
	resp.Schema.Attributes["name"] = identifierAttribute("The name relative to the zone's domain, or @.")
}

func zoneOf(v tftypes.Value) string { return as[string](as[members](v)["zone"]) }

func parseRecord(v tftypes.Value) (*provisionrv1.StaticRecord, error) {
	parsed := &provisionrv1.StaticRecord{}
	data, err := json.Marshal(toManifest(parsed.ProtoReflect().Descriptor(), v))
	if err != nil {
		return nil, err
	}
	return parsed, protojson.Unmarshal(data, parsed)
}

func (r *record) put(ctx context.Context, v tftypes.Value) error {
	parsed, err := parseRecord(v)
	if err == nil {
		_, err = r.api.Infra.PutRecord(ctx, &provisionrv1.PutRecordRequest{Zone: zoneOf(v), Record: parsed})
	}
	return withImportHint(err, zoneOf(v)+"/"+nameOf(v))
}

func (r *record) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	if !reportError(&resp.Diagnostics, "Cannot create the record", r.put(client.IfAbsent(ctx), req.Plan.Raw)) {
		resp.State.Raw = req.Plan.Raw
	}
}

func (r *record) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	if !reportError(&resp.Diagnostics, "Cannot update the record", r.put(ctx, req.Plan.Raw)) {
		resp.State.Raw = req.Plan.Raw
	}
}

func (r *record) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	prior := req.State.Raw
	want, err := parseRecord(prior)
	if reportError(&resp.Diagnostics, "Cannot read the record", err) {
		return
	}
	zone, err := r.api.Infra.GetZone(ctx, &provisionrv1.GetObjectRequest{Name: zoneOf(prior)})
	if !errs.Is(err, errs.NotFound) && reportError(&resp.Diagnostics, "Cannot read the record", err) {
		return
	}
	want.Name = spec.RelativeName(zone.GetSpec().GetDomain(), want.Name)
	for _, live := range zone.GetSpec().GetRecords() {
		if live.Name == want.Name {
			resp.State.Raw = refreshedState(prior.Type(), prior, want.ProtoReflect(), live.ProtoReflect())
			return
		}
	}
	resp.State.RemoveResource(ctx)
}

func (r *record) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	_, err := r.api.Infra.DeleteRecord(ctx, &provisionrv1.DeleteRecordRequest{Zone: zoneOf(req.State.Raw), Name: nameOf(req.State.Raw)})
	if !errs.Is(err, errs.NotFound) {
		reportError(&resp.Diagnostics, "Cannot delete the record", err)
	}
}

func (*record) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	zone, name, ok := strings.Cut(req.ID, "/")
	if !ok {
		resp.Diagnostics.AddError("Cannot import the record", "Its ID is ZONE/NAME, for example default/www.")
		return
	}
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("zone"), zone)...)
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("name"), name)...)
}
