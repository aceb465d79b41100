package state

// BaseLevel is the feature level of the first release.
const BaseLevel = 4

// The feature levels at which behaviour changes.
const (
	// LevelProven records the generation proven on each machine, and rolls changes out in turns.
	LevelProven = 5
	// LevelTraces stores the trace context of a request with its caller.
	LevelTraces = 5
	// LevelDisks makes kept disks belong to the slot instead of the machine.
	LevelDisks = 5
	// LevelWholeRequest validates the objects of a request against their combined result instead of one by one, and lets a pool
	// omit its size.
	LevelWholeRequest = 5
	// LevelRevocations revokes the key and the join token of a removed server.
	LevelRevocations = 5
	// LevelLostMachines lets a provider's location change if none of its machines was ever launched.
	LevelLostMachines = 5
	// LevelAuthorities merges concurrent changes of a certificate authority, and keeps its private key decryptable.
	LevelAuthorities = 5
	// LevelConditions is the feature level from which a command can carry a precondition and a fingerprint.
	LevelConditions = 5
	// LevelFailures stores failures as structured values and counts their repetitions. It also makes the state machine's safety check
	// count machines in the same way as the leader.
	LevelFailures = 6
	// LevelTriggerFailures records the failures of triggered runs with their workflow, and keeps its last success in the history.
	LevelTriggerFailures = 6
	// LevelBrakes subjects more changes to the safeguards of rollouts:
	//
	//   - A secret's new value, or a network's new settings, creates a generation of each pool that uses it.
	//   - Neither a resize nor an earlier spec bypasses a halt, a pause or an approval.
	//   - Resizes do not push other changes out of a pool's history.
	//   - Machines move between VPNs in waves.
	LevelBrakes = 6
	// LevelAgents stores the level of each agent, and ends a reboot only after the first proofs of the new boot.
	LevelAgents = 6
	// LevelPlans stores the plan of a run with each approval request, and binds the approval to it.
	LevelPlans = 6
	// LevelOutput keeps the output of commands out of a run's record. Agents of this level keep logs.
	LevelOutput = 6
	// LevelRunDetails stores the warnings of a run's steps.
	LevelRunDetails = 6
	// LevelProvenTogether records a proven generation for many machines in one command.
	LevelProvenTogether = 6
	// LevelMembers excludes other machines from the hash of a machine's desired state, unless the machine depends on them.
	LevelMembers = 6
	// LevelMetadata names the cloud's metadata service in the desired state of spot machines and of those with egress rules.
	LevelMetadata = 6
	// LevelReclaims takes spot notices from agents, and drains a reclaimed machine at once.
	LevelReclaims = 6
	// LevelOrigins stores where a pool was applied from, and lets an object with an empty version be created, but not overwritten.
	LevelOrigins = 6
	// LevelBakes is the feature level from which images are baked.
	LevelBakes = 6
	// LevelGrowth changes the size of a kept disk without replacing its machine. Agents of this level grow the file system.
	LevelGrowth = 6
	// LevelHolds is the feature level from which servers and agents hold machines.
	LevelHolds = 6
	// LevelImages is the feature level from which a pool's image is pinned.
	LevelImages = 6
	// LevelAccounts is the feature level from which a provider's account is recorded.
	LevelAccounts = 6
	// LevelOutages stores when and why a provider last failed to answer.
	LevelOutages = 6
	// LevelMoves is the feature level from which a pool that has machines may change its provider or network.
	LevelMoves = 6
	// LevelPaths is the feature level from which a host routes between its networks, and may have several local providers.
	LevelPaths = 6
	// LevelSecretTimes stores when the value of a secret was set.
	LevelSecretTimes = 6
	// LevelServices is the feature level from which there are authorities for services.
	LevelServices = 6
	// LevelMeanings records in each workflow and run whether it has the semantics of release 0.2.0.
	LevelMeanings = 7
	// LevelSealedOutput lets a workflow's steps pass on outputs that are long or contain secrets. Agents of this level report them.
	LevelSealedOutput = 7
	// LevelPauses defers a VPN's new settings, and new zones, for the machines of a paused pool.
	LevelPauses = 7
	// LevelWatched lists in desired states every resource that restartOn, reloadOn and runOn cover.
	LevelWatched = 7
	// LevelSubjects stores in an event which resource or workflow it concerns.
	LevelSubjects = 7
	// LevelMounts records what each kept disk contains, and refuses changes that would separate a file system from its data.
	LevelMounts = 7
	// LevelPremises makes the state machine check that the objects that an approved plan was based on have not changed.
	LevelPremises = 7
	// LevelUndone makes a pool's history retain the revision that a second undo would return to.
	LevelUndone = 7
	// LevelServing keeps a degraded machine in service unless its proofs show that it does not serve.
	LevelServing = 8
	// LevelPublished has agents prove the ports in their pool's endpoints, and records which of them a change must not break.
	LevelPublished = 8
	// LevelHaltFailures keeps the failure that halted a rollout when the pool is scaled automatically.
	LevelHaltFailures = 8
	// LevelLosses makes every deletion of a machine or disk need a permission.
	LevelLosses = 8
	// LevelDefaultRepository is the level from which the cluster remembers where deleted pools kept their backups.
	LevelDefaultRepository = 8
	// LevelSSHRevocations revokes SSH certificates when the permissions or tokens that they were issued for are revoked.
	LevelSSHRevocations = 8
	// LevelLeaving records what each user has created, and revokes it when the user loses the necessary permission.
	LevelLeaving = 8
	// LevelCarried marks all machines that a resize does not affect as proven in one step: see [Carry].
	LevelCarried = 8
	// LevelSessionLimit reports the limit of sessions, instead of the limit of tokens, when there are too many sessions for a sign-in.
	LevelSessionLimit = 8
)

// LevelJoinTokens is the feature level from which join tokens record the users that they were given to.
const LevelJoinTokens = 8

// LevelRecovery is the feature level from which a cluster enters recovery after it is restored from a snapshot. During recovery the
// cluster does not change any machine, because the snapshot may be out of date.
const LevelRecovery = 8

// LevelRunRights is the feature level from which a workflow run has a scope (the pools and secrets that it may use), can be taken over
// by another user, and requests an approval again if the approver has lost the right to give it.
const LevelRunRights = 8
