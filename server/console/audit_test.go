package console

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/status/auditwords"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

func TestEveryAuditedMethodHasADescription(t *testing.T) {
	door, err := auth.New(auth.Config{
		State: func() auth.Records { return nil }, Roots: func() []*x509.Certificate { return nil }, Logger: slog.Default(),
	})
	if err != nil {
		t.Fatal(err)
	}
	services := provisionrv1.File_provisionr_v1_services_proto.Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			method := fmt.Sprintf("/%s/%s", services.Get(i).FullName(), services.Get(i).Methods().Get(j).Name())
			if door.Audited(method) && !auditwords.Known(method) {
				t.Errorf("%s has no phrase template in internal/status/auditwords", method)
			}
		}
	}
}

func TestAuditShowsADescriptionAndTheRawRecord(t *testing.T) {
	f := newFixture(t)
	f.intercept = func(_, resp any) error {
		if list, ok := resp.(*provisionrv1.ListAuditRecordsResponse); ok {
			r := list.Records[0]
			r.Method, r.Outcome, r.Target = provisionrv1.MachineService_Exec_FullMethodName, "ok", `selector=pool/web command=["up\u202etime"]`
		}
		return nil
	}
	expectPage(t, f.send("GET", "/audit"), http.StatusOK, `<summary>ran <code>up\u202etime</code> on pool web</summary>`)
	expectPage(t, f.send("GET", "/audit"), http.StatusOK, "/provisionr.v1.MachineService/Exec ok")
}

func TestAuditFilterSearchesDescriptionsAndOlderRecords(t *testing.T) {
	f := newFixture(t)
	execRecords := func(program string) []*provisionrv1.AuditRecord {
		return []*provisionrv1.AuditRecord{{
			Caller: &provisionrv1.Caller{}, Method: provisionrv1.MachineService_Exec_FullMethodName, Outcome: "ok",
			Target: `selector=a command=["` + program + `"]`,
		}}
	}
	// Without a text filter, the API returns a full page of recent records. Only a query with a filter reaches the older record.
	f.intercept = func(req, resp any) error {
		if list, ok := resp.(*provisionrv1.ListAuditRecordsResponse); ok {
			if list.Records = execRecords("older"); req.(*provisionrv1.ListAuditRecordsRequest).Text == "" {
				list.Records = append(execRecords("cat"), slices.Repeat(execRecords("id"), maxAuditRecords-1)...)
			}
		}
		return nil
	}
	for q, want := range map[string]string{"Ran+cat": "<code>cat<", "%22cat%22": "<code>cat<", "older": "<code>older<", "undid": "No record matches"} {
		expectPage(t, f.send("GET", "/audit?q="+q), http.StatusOK, want)
	}
}

func TestNamesShowTheTTLThatIsServed(t *testing.T) {
	f := newFixture(t)
	f.intercept = func(_, resp any) error {
		switch resp := resp.(type) {
		case *provisionrv1.ListZonesResponse:
			resp.Zones[0].Spec.Domain, resp.Zones[0].Spec.Ttl = "corp.internal", 0
		case *provisionrv1.ListRecordsResponse:
			resp.Records = []*provisionrv1.Record{{Name: "corp.internal.", Type: "SOA", Ttl: 30, Data: "ns. admin. 7 1 1 1 10"}}
		}
		return nil
	}
	expectPage(t, f.send("GET", "/names"), http.StatusOK, "serial 7 · TTL 30 s")
}
