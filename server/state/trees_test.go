package state

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestTransactionsMatchAModel runs random commits, aborts and forks, and checks that every published snapshot still equals a plain map
// from that moment. It uses tokens because they have a secondary index, by user. The map is from token name to user.
func TestTransactionsMatchAModel(t *testing.T) {
	users := []string{"a", "ab", "b"}
	user, name := rapid.SampledFrom(users), rapid.StringMatching("[a-j]{1,2}")
	rapid.Check(t, func(t *rapid.T) {
		s, committed, published := New(), map[string]string{}, map[*Snapshot]map[string]string{}
		for range 20 {
			tx, model := s.Begin(), maps.Clone(committed)
			for n, u := range rapid.MapOf(name, user).Draw(t, "written") {
				tx.Put(&provisionrv1.Token{Metadata: metadataNamed(n), User: u})
				model[n] = u
			}
			if rapid.Bool().Draw(t, "delete while iterating") {
				gone := user.Draw(t, "user")
				for token := range scan[*provisionrv1.Token](&tx.Snapshot, TableTokens, "user", key(gone)) {
					tx.Delete(token)
				}
				maps.DeleteFunc(model, func(_, u string) bool { return u == gone })
			}
			if rapid.Bool().Draw(t, "abort") {
				tx.Abort()
			} else if committed = model; tx.Commit() != nil {
				t.Fatal("the commit failed")
			}
			if rapid.Bool().Draw(t, "publish") {
				s.Publish()
				published[s.Read()] = committed
				s.Fork().Begin().Put(&provisionrv1.Token{Metadata: metadataNamed("forked"), User: "a"})
			}
		}
		for snapshot, want := range published {
			got := map[string]string{}
			for _, u := range users {
				for token := range scan[*provisionrv1.Token](snapshot, TableTokens, "user", key(u)) {
					got[token.GetMetadata().GetName()] += u
				}
			}
			names := collect(snapshot.Tokens(), func(t *provisionrv1.Token) string { return t.GetMetadata().GetName() })
			if !maps.Equal(got, want) || !slices.Equal(names, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("by name %v, by user %v, want %v", names, got, want)
			}
		}
	})
}
