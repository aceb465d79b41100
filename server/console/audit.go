package console

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/auditwords"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

const (
	// maxAuditRecords bounds the records of one search. Following the logs of a pool takes four for each machine.
	maxAuditRecords = 5000
	// maxRowRecords bounds the records that a row unfolds.
	maxRowRecords = 20
)

type auditView struct {
	Filter  *provisionrv1.ListAuditRecordsRequest
	Actions lists.Paged[auditRow]
}

type auditRow struct {
	*auditwords.Action
	First *provisionrv1.AuditRecord
	// Shown are the first records, and More counts the others.
	Shown []*provisionrv1.AuditRecord
	More  int
}

// sentence has a command set apart from the words around it.
type sentence struct{ Before, Command, After string }

// Sentence shows invisible characters, so that a command cannot pass for another.
func (a auditRow) Sentence() sentence {
	words := linediff.Visible(a.Words)
	first, last := strings.Index(words, "`"), strings.LastIndex(words, "`")
	if first == last {
		return sentence{Before: words}
	}
	return sentence{words[:first], words[first+1 : last], words[last+1:]}
}

func auditPage(ctx context.Context, r *request) (*page, error) {
	search := &provisionrv1.ListAuditRecordsRequest{
		User: r.FormValue("user"), Method: r.FormValue("call"), Outcome: r.FormValue("outcome"), Text: r.FormValue("q"), Limit: maxAuditRecords,
	}
	actions, err := r.searchAudit(ctx, search)
	var rows []auditRow
	for _, a := range lists.Reversed(actions) {
		rows = append(rows, auditRow{a, a.Records[0], lists.Head(a.Records, maxRowRecords), max(0, len(a.Records)-maxRowRecords)})
	}
	return &page{
		view: "audit", Title: "Audit", Subtitle: "Who did what through this server. Each server keeps its own trail.",
		Command: command("audit trail"), Data: auditView{search, lists.Paginate(r.URL, "page", rows)},
	}, err
}

// searchAudit looks for the text in the words and records of the latest actions. Before those it looks in the records alone, because the API
// knows no words.
func (r *request) searchAudit(ctx context.Context, search *provisionrv1.ListAuditRecordsRequest) ([]*auditwords.Action, error) {
	query := proto.CloneOf(search)
	query.Text = ""
	list, err := r.cluster.ListAuditRecords(ctx, query)
	records := list.GetRecords()
	if search.Text != "" && len(records) == maxAuditRecords {
		query.Text, query.Until = search.Text, records[0].GetTime()
		list, err = r.cluster.ListAuditRecords(ctx, query)
		records = append(list.GetRecords(), records...)
	}
	return lists.Filter(auditwords.Actions(records), func(a *auditwords.Action) bool { return a.Mentions(search.Text) }), err
}
