package console

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

type accessView struct {
	Users  lists.Paged[*provisionrv1.User]
	Tokens lists.Paged[*provisionrv1.Token]
}

// accessPage lists users and tokens. API tokens come before the tokens of browser sessions.
func accessPage(ctx context.Context, r *request) (*page, error) {
	users, err := r.access.ListUsers(ctx, &provisionrv1.ListUsersRequest{})
	if err != nil {
		return nil, err
	}
	list, err := r.access.ListTokens(ctx, &provisionrv1.ListTokensRequest{})
	tokens := lists.FirstIf(list.GetTokens(), func(t *provisionrv1.Token) bool { return t.GetSession() == nil })
	return &page{
		view: "access", Title: "Users and tokens", Subtitle: "Who has access, and until when", Command: command("token list"),
		Actions: []link{{Text: "New token", URL: "/access/tokens/new", Primary: true}},
		Data:    accessView{lists.Paginate(r.URL, "users", users.GetUsers()), lists.Paginate(r.URL, "page", tokens)},
	}, err
}
