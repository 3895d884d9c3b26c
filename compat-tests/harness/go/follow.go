package harness

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// FetchBytes is the most that a follower of compat-tests/storage/gaps fetches from one partition at a time.
const FetchBytes = 64 << 10

// Follow serves compat-tests/storage/gaps if OTTLA_POSITIONS is set: it runs `read` for partition 0 of each topic there, and
// prints the offsets that are delivered until the process is killed.
func Follow(read func(topic string, from int64, deliver func(offset int64)) error) {
	positions := strings.Fields(os.Getenv("OTTLA_POSITIONS"))
	if len(positions) == 0 {
		return
	}
	failures := make(chan error)
	for _, position := range positions {
		topic, offset, _ := strings.Cut(position, ":")
		from, err := strconv.ParseInt(offset, 10, 64)
		if err != nil {
			panic(err)
		}
		go func() { failures <- read(topic, from, func(offset int64) { fmt.Println(topic, offset) }) }()
	}
	panic(<-failures)
}
