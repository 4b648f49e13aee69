package broker

// LockBucket and LeaseBucket are the NATS key-value buckets of package cluster.
const (
	LockBucket  = "natstomp_locks"
	LeaseBucket = "natstomp_leases"
)

// BucketStreams returns the names of the streams behind all of natstomp's key-value buckets.
func BucketStreams() []string {
	return []string{"KV_" + LockBucket, "KV_" + LeaseBucket}
}
