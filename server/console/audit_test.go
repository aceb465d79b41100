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

func TestEveryAuditedMethodHasWords(t *testing.T) {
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
				t.Errorf("%s has no words in internal/status/auditwords", method)
			}
		}
	}
}

func TestAuditShowsWordsAndFoldsTheRecord(t *testing.T) {
	f := newFixture(t)
	f.answer = func(_, resp any) error {
		if list, ok := resp.(*provisionrv1.ListAuditRecordsResponse); ok {
			r := list.Records[0]
			r.Method, r.Outcome, r.Target = provisionrv1.MachineService_Exec_FullMethodName, "ok", `selector=pool/web command=["up\u202etime"]`
		}
		return nil
	}
	expect(t, f.send("GET", "/audit"), http.StatusOK, `<summary>ran <code>up\u202etime</code> on pool web</summary>`)
	expect(t, f.send("GET", "/audit"), http.StatusOK, "/provisionr.v1.MachineService/Exec ok")
}

func TestAuditFilterFindsWordsAndOlderRecords(t *testing.T) {
	f := newFixture(t)
	ran := func(program string) []*provisionrv1.AuditRecord {
		return []*provisionrv1.AuditRecord{{
			Caller: &provisionrv1.Caller{}, Method: provisionrv1.MachineService_Exec_FullMethodName, Outcome: "ok",
			Target: `selector=a command=["` + program + `"]`,
		}}
	}
	f.answer = func(req, resp any) error {
		if list, ok := resp.(*provisionrv1.ListAuditRecordsResponse); ok {
			if list.Records = ran("older"); req.(*provisionrv1.ListAuditRecordsRequest).Text == "" {
				list.Records = append(ran("cat"), slices.Repeat(ran("id"), maxAuditRecords-1)...)
			}
		}
		return nil
	}
	for q, want := range map[string]string{"Ran+cat": "<code>cat<", "%22cat%22": "<code>cat<", "older": "<code>older<", "undid": "No record matches"} {
		expect(t, f.send("GET", "/audit?q="+q), http.StatusOK, want)
	}
}

func TestNamesShowTheTTLThatIsServed(t *testing.T) {
	f := newFixture(t)
	f.answer = func(_, resp any) error {
		switch resp := resp.(type) {
		case *provisionrv1.ListZonesResponse:
			resp.Zones[0].Spec.Domain, resp.Zones[0].Spec.Ttl = "corp.internal", 0
		case *provisionrv1.ListRecordsResponse:
			resp.Records = []*provisionrv1.Record{{Name: "corp.internal.", Type: "SOA", Ttl: 30, Data: "ns. admin. 7 1 1 1 10"}}
		}
		return nil
	}
	expect(t, f.send("GET", "/names"), http.StatusOK, "serial 7 · TTL 30 s")
}
