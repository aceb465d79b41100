package console

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/internal/auditwords"
	"github.com/provisionr/provisionr/internal/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxAuditRecords bounds the records of one search.
const maxAuditRecords = 1000

type auditView struct {
	Filter  *provisionrv1.ListAuditRecordsRequest
	Actions paged[auditRow]
}

type auditRow struct {
	*auditwords.Action
	First *provisionrv1.AuditRecord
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
	list, err := r.cluster.ListAuditRecords(ctx, search)
	var rows []auditRow
	for _, a := range reversed(auditwords.Actions(list.GetRecords())) {
		rows = append(rows, auditRow{a, a.Records[0]})
	}
	return &page{
		view: "audit", Title: "Audit", Subtitle: "Who did what through this server. Each server keeps its own trail.",
		Command: command("audit trail"), Data: auditView{search, paginate(r.URL, "page", rows)},
	}, err
}
