package query

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func machine(name string, index uint32, phase provisionrv1.Phase, labels map[string]string) proto.Message {
	return &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: name, Labels: labels, Created: &timestamppb.Timestamp{Seconds: 100 - int64(index)}},
		Spec:     &provisionrv1.MachineSpec{Index: index}, Status: &provisionrv1.MachineStatus{Phase: phase},
	}
}

func machines() []proto.Message {
	return []proto.Message{
		machine("c", 2, provisionrv1.Phase_PHASE_READY, nil),
		machine("a", 17, provisionrv1.Phase_PHASE_READY, map[string]string{"env": "prod", "example.com/tier": "web"}),
		machine("b", 9, provisionrv1.Phase_PHASE_FAILED, map[string]string{"env": "test"}),
		machine("d", 9, provisionrv1.Phase_PHASE_BOOTING, map[string]string{"env": ""}),
	}
}

// runQuery returns the concatenated names of the items on the requested page, and the next page's token.
func runQuery(q Query, items []proto.Message) (names, next string, err error) {
	page, next, err := q.Page(items[0].ProtoReflect().Descriptor(), items)
	for _, m := range page {
		names += m.(interface{ GetMetadata() *provisionrv1.Metadata }).GetMetadata().GetName()
	}
	return names, next, err
}

func TestSelectAndSort(t *testing.T) {
	for q, want := range map[Query]string{
		{}:                                                    "abcd",
		{Labels: "env=prod"}:                                  "a",
		{Labels: "env="}:                                      "d",
		{Labels: "env != prod"}:                               "bcd",
		{Labels: "env in (prod, test),env"}:                   "ab",
		{Labels: "env notin (prod,test)"}:                     "cd",
		{Labels: "!env"}:                                      "c",
		{Labels: "example.com/tier==web"}:                     "a",
		{Fields: "status.phase=PHASE_FAILED"}:                 "b",
		{Fields: "spec.index=9"}:                              "bd",
		{Fields: "metadata.deleted"}:                          "",
		{Fields: "status.agent.converged=false"}:              "abcd",
		{Fields: "metadata.created=1970-01-01T00:01:38Z"}:     "c",
		{Labels: "env", Fields: "status.phase=ready"}:         "a",
		{OrderBy: "spec.index"}:                               "cbda",
		{OrderBy: "metadata.created"}:                         "abdc",
		{OrderBy: "spec.index desc, metadata.labels.env asc"}: "adbc",
	} {
		if got, _, err := runQuery(q, machines()); got != want || err != nil {
			t.Errorf("%+v: got %q, %v; want %q", q, got, err, want)
		}
	}
}

func TestAListMatchesByAnyItem(t *testing.T) {
	secrets := []proto.Message{
		&provisionrv1.SecretInfo{Metadata: &provisionrv1.Metadata{Name: "a"}, Pools: []string{"db", "web"}},
		&provisionrv1.SecretInfo{Metadata: &provisionrv1.Metadata{Name: "b"}},
	}
	for fields, want := range map[string]string{"pools=web": "a", "pools!=web": "b", "!pools": "b"} {
		if got, _, err := runQuery(Query{Fields: fields}, secrets); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", fields, got, err, want)
		}
	}
}

func TestInvalidQueriesReturnAHint(t *testing.T) {
	_, token, _ := runQuery(Query{PageSize: 1}, machines())
	for q, want := range map[Query]string{
		{Labels: "env=prod,"}:             "KEY=VALUE",
		{Labels: "!env=prod"}:             "KEY=VALUE",
		{Labels: "env=prod tier=web"}:     "KEY=VALUE",
		{Fields: "status.fase=ready"}:     "phase",
		{Fields: "status.phase=reddy"}:    "ready",
		{Fields: "spec.index=two"}:        "a number",
		{Fields: "metadata.labels=a"}:     "labels.KEY",
		{OrderBy: "spec"}:                 "index",
		{OrderBy: "spec.index down"}:      "desc",
		{PageToken: "nonsense"}:           "nextPageToken",
		{PageToken: token, Labels: "env"}: "same selectors",
	} {
		if _, _, err := runQuery(q, machines()); !errs.Is(err, errs.Invalid) || !strings.Contains(errs.HintOf(err), want) {
			t.Errorf("%+v: got %v (%s), want a hint with %q", q, err, errs.HintOf(err), want)
		}
	}
}

func TestDeletionsBetweenPagesSkipNothing(t *testing.T) {
	q, all := Query{OrderBy: "spec.index", PageSize: 2}, machines()
	first, token, err := runQuery(q, all)
	if first != "cb" || err != nil {
		t.Fatalf("first page: %q, %v; want cb", first, err)
	}
	q.PageToken = token
	if second, next, err := runQuery(q, []proto.Message{all[1], all[3]}); second != "da" || next != "" || err != nil {
		t.Errorf("second page: %q, next %q, %v; want da and no token", second, next, err)
	}
}

// FuzzQuery checks that a query is refused as invalid, or that its pages add up to the whole list.
func FuzzQuery(f *testing.F) {
	f.Add("env in (prod,test)", "status.phase!=gone", "spec.index desc", "")
	f.Add("", "metadata.name.x", "", "WyJhIl0")
	f.Fuzz(func(t *testing.T, labels, fields, order, token string) {
		q := Query{Labels: labels, Fields: fields, OrderBy: order, PageToken: token}
		want, _, err := runQuery(q, machines())
		if errs.Is(err, errs.Invalid) {
			return
		}
		var got, page string
		for q.PageSize = 1; err == nil; {
			page, q.PageToken, err = runQuery(q, machines())
			if got += page; q.PageToken == "" {
				break
			}
		}
		if got != want || err != nil {
			t.Errorf("pages give %q, %v; the whole list is %q", got, err, want)
		}
	})
}

func TestSeekGivesTheSamePages(t *testing.T) {
	var all []proto.Message
	for i := range uint32(30) {
		all = append(all, machine(fmt.Sprintf("m-%02d", i), i%3, provisionrv1.Phase_PHASE_READY, nil))
	}
	m := all[0].ProtoReflect().Descriptor()
	for _, q := range []Query{{PageSize: 1}, {PageSize: 7}, {PageSize: 30}, {PageSize: 5, Fields: "spec.index=1"}} {
		for more := true; more; more = q.PageToken != "" {
			seek, ok := q.Seek(m)
			if !ok {
				t.Fatalf("%+v: Seek reported false, want true", q)
			}
			var read []proto.Message
			for _, item := range all {
				if name := item.(*provisionrv1.Machine).GetMetadata().GetName(); name >= seek.After {
					if read = append(read, item); seek.Enough(name, item) {
						break
					}
				}
			}
			if q.Fields == "" && len(read) > int(q.PageSize)+2 {
				t.Errorf("%+v reads %d items, want at most the page size plus 2", q, len(read))
			}
			got, gotNext, _ := runQuery(q, read)
			want, next, err := runQuery(q, all)
			if got != want || gotNext != next || err != nil {
				t.Fatalf("%+v: got %s, %q, want %s, %q; %v", q, got, gotNext, want, next, err)
			}
			q.PageToken = next
		}
	}
	for _, q := range []Query{{}, {PageSize: 1, OrderBy: "spec.index"}, {PageSize: 1, PageToken: "?"}, {PageSize: 1, Fields: "none=1"}} {
		if _, ok := q.Seek(m); ok {
			t.Errorf("%+v: Seek reported true, want false", q)
		}
	}
}
