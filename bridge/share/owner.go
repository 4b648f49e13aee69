package share

import "cmp"

const (
	// OwnerMetadataKey is the key of the owner in the metadata of a queue's stream or a durable subscription's
	// consumer. It is absent if there is no owner. Use [Owner] to read it.
	OwnerMetadataKey = "natstomp_owner"
	// IdentityMetadataKey is the consumer metadata key of the identity that can attach to a durable subscription. The
	// value is empty for the queue of a virtual topic, and is not verified if logins are off.
	IdentityMetadataKey = "natstomp_identity"
	// anonymous is the owner that stands for all clients that logged in without a name. No user can have this name.
	anonymous = "*"
)

// OwnerForLogin returns the owner of the queues and durable subscriptions that a client creates. isVerified is false if
// the client could choose its name freely.
func OwnerForLogin(name string, isVerified bool) string {
	if !isVerified {
		return ""
	}
	return cmp.Or(name, anonymous)
}

// Owner returns the owner of a queue or a durable subscription, given the metadata of its stream or consumer. A durable
// subscription that was created while logins were off belongs to the identity that can attach to it.
func Owner(metadata map[string]string) string {
	return cmp.Or(metadata[OwnerMetadataKey], metadata[IdentityMetadataKey])
}
