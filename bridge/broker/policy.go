package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// LockBucket and LeaseBucket are the NATS key-value buckets of package cluster.
const (
	LockBucket  = "natstomp_locks"
	LeaseBucket = "natstomp_leases"
)

// BucketStreams returns the names of the streams behind all of natstomp's key-value buckets.
func BucketStreams() []string {
	return []string{"KV_" + LockBucket, "KV_" + LeaseBucket, "KV_" + PolicyBucket}
}

// PolicyBucket is the NATS key-value bucket that the setting authz.kv uses. PolicyKey is the key that holds the policy
// text.
const (
	PolicyBucket = "natstomp_policy"
	PolicyKey    = "policy.csv"
)

// maxPolicyRevisions is how many revisions of the policy the bucket retains.
const maxPolicyRevisions = 10

// openPolicyBucket returns the policy bucket, and creates it if it does not exist.
func openPolicyBucket(ctx context.Context, js jetstream.JetStream, replicas int) (jetstream.KeyValue, error) {
	kv, err := js.KeyValue(ctx, PolicyBucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket: PolicyBucket, Description: "natstomp authorization policy, shared by all nodes", History: maxPolicyRevisions,
			Storage: jetstream.FileStorage, Replicas: replicas,
		})
	}
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w", PolicyBucket, err)
	}
	return kv, nil
}

// PutPolicy stores the policy text for all nodes and returns its revision. It does not validate the text.
func PutPolicy(ctx context.Context, js jetstream.JetStream, replicas int, policyText []byte) (revision uint64, err error) {
	kv, err := openPolicyBucket(ctx, js, replicas)
	if err != nil {
		return 0, err
	}
	if revision, err = kv.Put(ctx, PolicyKey, policyText); err != nil {
		return 0, fmt.Errorf("bucket %s: %w", PolicyBucket, err)
	}
	return revision, nil
}

// WatchPolicy calls onChange with the current policy and then with each new revision, one call at a time. The text is
// nil if the policy was deleted. WatchPolicy blocks until ctx is done or the watch fails, and returns the reason.
func WatchPolicy(ctx context.Context, js jetstream.JetStream, replicas int, onChange func(revision uint64, text []byte)) error {
	kv, err := openPolicyBucket(ctx, js, replicas)
	if err != nil {
		return err
	}
	w, err := kv.Watch(ctx, PolicyKey)
	if err != nil {
		return fmt.Errorf("bucket %s: %w", PolicyBucket, err)
	}
	// An error from Stop is harmless, because closing the connection also removes the watcher's subscription.
	defer func() { _ = w.Stop() }()
	for {
		select {
		case e, ok := <-w.Updates():
			switch {
			case !ok:
				return errors.New("the bucket " + PolicyBucket + " is no longer being watched")
			case e == nil: // A nil entry marks the end of the initial values.
			case e.Operation() == jetstream.KeyValuePut:
				onChange(e.Revision(), append([]byte{}, e.Value()...))
			default:
				onChange(e.Revision(), nil)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
