// Package aws launches the machines of one cluster as Amazon EC2 instances in one region of one account, through the EC2,
// Systems Manager (public parameters), Security Token Service (assumed role) and Service Quotas (Check) APIs.
//
// Instances, volumes, interfaces, spot requests and security groups get the tag provisionr-cluster=<cluster id> in the call that
// creates them. Only resources with that tag are listed, changed or deleted.
//
// Invariants:
//   - RunInstances creates one machine. Its ClientToken is the machine's id, with "-<attempt>" from the second attempt on, and the
//     request is a function of the committed LaunchRequest and the user-data alone. A retry after a lost response or a crash sends
//     the same bytes and gets the same instance. The token of a terminated machine does not recreate it.
//   - Launch builds its result from the response of RunInstances. For [consistencyWindow] afterwards, List adds the instances that this
//     process launched and EC2 does not show yet: EC2's reads are eventually consistent ("Eventual consistency in the Amazon EC2
//     API", Amazon EC2 Developer Guide), and a list without the machine would be taken to mean that the machine is gone.
//   - An instance counts as absent when it is terminated. One that is shutting down is listed as stopped.
//   - Every call waits for the rate limiter, in a middleware that all clients share. The SDK's retries are off.
//   - Credentials come from the SDK's default chain at the first call, and never get into an error or a log.
//   - Ownership is rechecked in EC2's responses: filters alone never select resources to change or delete.
//   - A kept volume outlives its machine, and is deleted only at a user's request. It belongs to the slot and not to the machine,
//     by its tags provisionr-slot and provisionr-disk, and is attached to one instance at a time.
//
// The endpoints may point to an EC2-compatible server that AWS does not run and that implements only part of the API. The package then
// uses these fallbacks, and logs each once:
//   - The Parameter Store is not queried, and roles are assumed at EC2's address, unless those services have their own endpoints.
//     A default image is found by name alone if its official owner has no matching image.
//   - Each Launch first looks for the machine's instance, because the server may ignore client tokens. If the server rejects tags for
//     some resource types, the launch is retried with tags for the instance only.
//   - Informational actions (notices, offerings, types, regions, routes, key pairs, placement groups, leftovers) may be unimplemented.
//     Other failures of these actions are still errors, except for notices.
//   - Disks are encrypted only if the pool asks for it, because the server may lack encryption.
//   - Check sends no dry runs of mutating actions, because the server might ignore DryRun and make the change.
//   - An image or type is not rejected for attributes that the response omits.
package aws

//test:run ci
