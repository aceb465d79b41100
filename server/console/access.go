package console

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxAuditRecords bounds the records of one search.
const maxAuditRecords = 1000

type accessView struct {
	Users  paged[*provisionrv1.User]
	Tokens paged[*provisionrv1.Token]
}

func accessPage(ctx context.Context, r *request) (*page, error) {
	users, err := r.access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	if err != nil {
		return nil, err
	}
	list, err := r.access.ListTokens(ctx, &provisionrv1.ListTokensRequest{})
	tokens := firstIf(list.GetTokens(), func(t *provisionrv1.Token) bool { return t.GetSession() == nil })
	return &page{
		view: "access", Title: "Users and tokens", Subtitle: "Who has access, and until when", Command: command("token list"),
		Actions: []link{{Text: "New token", URL: "/access/tokens/new", Primary: true}},
		Data:    accessView{paginate(r.URL, "users", users.GetUsers()), paginate(r.URL, "page", tokens)},
	}, err
}

type auditView struct {
	Filter  *provisionrv1.ListAuditRecordsRequest
	Records paged[*provisionrv1.AuditRecord]
}

func auditPage(ctx context.Context, r *request) (*page, error) {
	search := &provisionrv1.ListAuditRecordsRequest{
		User: r.FormValue("user"), Method: r.FormValue("call"), Outcome: r.FormValue("outcome"), Text: r.FormValue("q"), Limit: maxAuditRecords,
	}
	list, err := r.cluster.ListAuditRecords(ctx, search)
	return &page{
		view: "audit", Title: "Audit", Subtitle: "Who did what through this server. Each server keeps its own trail.",
		Command: command("audit trail"), Data: auditView{search, paginate(r.URL, "page", reversed(list.GetRecords()))},
	}, err
}
