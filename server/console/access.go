package console

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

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
