package reconcile

import (
	"context"

	"google.golang.org/protobuf/proto"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// checkListing records which cloud account a complete listing came from. It returns an error if that may be the wrong account, for
// example after a change of credentials, because machines missing from such a list must not be considered gone. accountErr is the error
// from identifying the account, or nil.
func (c executor) checkListing(ctx context.Context, name string, l planner.Listing, account string, accountErr error) error {
	if hasNoAccounts := account == "" && accountErr == nil; hasNoAccounts {
		return nil
	}
	s := c.Store.Read()
	object, found := s.Provider(name), state.FindsMachines(s, name, l.Instances)
	if accountErr != nil {
		// The account is unknown. Trust the list if it contains known machines, or if no account has been recorded to compare with.
		if found || object.GetStatus() == nil {
			return nil
		}
		return accountErr
	}
	if !proto.Equal(state.StatusAfter(object, account, found), object.GetStatus()) {
		record := &raftlogv1.RecordAccount{Provider: name, Account: account, HasMachines: found}
		if err := c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordAccount{RecordAccount: record}}); err != nil {
			return err
		}
	}
	return state.WrongAccount(c.Store.Read().Provider(name), account)
}

// provider returns the named provider, or an error if its credentials belong to a different account than the recorded one. This is
// checked on each call, because credentials can change between two lists.
func (c executor) provider(ctx context.Context, name string) (provider.Provider, error) {
	p, err := c.Providers.Provider(name)
	object := c.Store.Read().Provider(name)
	if err != nil || object.GetStatus() == nil {
		return p, err
	}
	account, err := provider.AccountOf(ctx, p)
	if err != nil {
		return nil, err
	}
	return p, state.WrongAccount(object, account)
}
