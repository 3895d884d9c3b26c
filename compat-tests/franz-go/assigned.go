// Groups whose coordinator assigns the partitions (KIP-848), which the library has behind a switch.

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"ottla/compat/harness"
)

const assignedPartitions = 4

// assigned has a member join by the new protocol.
func assigned() kgo.Opt {
	// The library asks for a plain string.
	return kgo.WithContext(context.WithValue(context.Background(), "opt_in_kafka_next_gen_balancer_beta", true))
}

func runAssigned(admin *kadm.Client) {
	l := library{admin: admin, membership: []kgo.Opt{assigned()}}
	harness.RunGroups(l,
		harness.Check{Name: "protocol", Body: l.protocol},
		harness.Check{Name: "patterns", Body: l.patterns},
		harness.Check{Name: "static-members", Body: staticMembers},
		harness.Check{Name: "crashed-member", Body: l.crashedMember},
	)
}

// settle polls all members until holds() is true of what each of them has.
func settle(what string, members []*member, holds func(shares [][]int32) bool) ([][]int32, error) {
	deadline := time.Now().Add(90 * time.Second)
	for {
		var shares [][]int32
		for _, m := range members {
			if _, err := m.Poll(50 * time.Millisecond); err != nil {
				return nil, err
			}
			share := m.Assignment()
			slices.Sort(share)
			shares = append(shares, share)
		}
		if holds(shares) {
			return shares, nil
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("%s: %v", what, shares)
		}
	}
}

// whole says whether the members have all partitions, each once, and something each.
func whole(shares [][]int32) bool {
	var all []int32
	for _, share := range shares {
		if len(share) == 0 {
			return false
		}
		all = append(all, share...)
	}
	slices.Sort(all)
	return slices.Equal(all, []int32{0, 1, 2, 3})
}

func closeAll(members []*member) error {
	var failed error
	for _, m := range members {
		failed = errors.Join(failed, m.Close())
	}
	return failed
}

// protocol asks the broker which assignor the members have, and so that they are in a group of the new type.
func (l library) protocol() error {
	if err := l.CreateTopic("assignors", assignedPartitions, nil); err != nil {
		return err
	}
	balancers := map[string]kgo.GroupBalancer{"range": kgo.RangeBalancer(), "uniform": kgo.StickyBalancer()}
	for assignor, balancer := range balancers {
		m, err := newMember("by-"+assignor, "assignors", assigned(), kgo.Balancers(balancer))
		if err != nil {
			return err
		}
		if _, err := settle(assignor, []*member{m}, whole); err != nil {
			return err
		}
		described, err := ofGroups(func(admin *kadm.Client) (kadm.DescribedConsumerGroups, error) {
			return admin.DescribeConsumerGroups(context.Background(), "by-"+assignor)
		})
		if err != nil {
			return err
		}
		if got := described["by-"+assignor]; got.Err != nil || got.AssignorName != assignor {
			return fmt.Errorf("the group has the assignor %q, not %q: %w", got.AssignorName, assignor, got.Err)
		}
		if err := m.Close(); err != nil {
			return err
		}
	}
	return nil
}

// patterns reads a topic that matches, and one that is created after the member has joined.
func (l library) patterns() error {
	if err := l.fill("later-a"); err != nil {
		return err
	}
	// The library looks for new topics itself, too, and every five minutes only.
	fresh := []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond), kgo.MetadataMaxAge(time.Second)}
	m, err := newMember("patterns", "^later-.*", append(fresh, assigned(), kgo.ConsumeRegex())...)
	if err != nil {
		return err
	}
	defer m.Close()
	if err := readOne(m); err != nil {
		return fmt.Errorf("the topic of the pattern: %w", err)
	}
	if err := l.fill("later-b"); err != nil {
		return err
	}
	if err := readOne(m); err != nil {
		return fmt.Errorf("a topic that came later: %w", err)
	}
	return nil
}

func readOne(m *member) error {
	for deadline := time.Now().Add(90 * time.Second); ; {
		got, err := m.Poll(time.Second)
		if err != nil || len(got) > 0 {
			return err
		}
		if time.Now().After(deadline) {
			return errors.New("nothing is read")
		}
	}
}

// fill creates a topic with one record.
func (l library) fill(topic string) error {
	if err := l.CreateTopic(topic, 1, nil); err != nil {
		return err
	}
	producer, err := l.Producer("none", true)
	if err != nil {
		return err
	}
	if err := producer.Send(topic, 0, harness.Record{Value: []byte("1"), TimestampMs: time.Now().UnixMilli()}); err != nil {
		return err
	}
	_, err = producer.Flush()
	return errors.Join(err, producer.Close())
}

// staticMembers cannot be checked.
func staticMembers() error {
	return harness.Skipped("the library leaves without its instance id, which Kafka refuses too")
}

// crashedMember cuts a member off for ever; the other has its partitions when its session ends.
func (l library) crashedMember() error {
	if err := l.CreateTopic("crashed", assignedPartitions, nil); err != nil {
		return err
	}
	var isCut atomic.Bool
	cable := func(ctx context.Context, network, address string) (net.Conn, error) {
		if isCut.Load() {
			return nil, errors.New("the cable is cut")
		}
		connection, err := (&net.Dialer{}).DialContext(ctx, network, address)
		return cuttable{connection, &isCut}, err
	}
	survivor, err := newMember("crashed", "crashed", assigned())
	if err != nil {
		return err
	}
	victim, err := newMember("crashed", "crashed", assigned(), kgo.Dialer(cable))
	if err != nil {
		return err
	}
	if _, err := settle("two members", []*member{survivor, victim}, whole); err != nil {
		return err
	}
	isCut.Store(true)
	if _, err := settle("what the other had", []*member{survivor}, whole); err != nil {
		return err
	}
	return closeAll([]*member{survivor, victim})
}

// cuttable is a connection that sends nothing once the cable is cut.
type cuttable struct {
	net.Conn
	isCut *atomic.Bool
}

func (c cuttable) Write(bytes []byte) (int, error) {
	if c.isCut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(bytes)
}
