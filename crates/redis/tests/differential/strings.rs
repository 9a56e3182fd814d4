//! Tests large strings that are stored in pages (R91).

use bitcask::reserved::PREFIX;
use record_names::{PagedString, PagesId, SinglePage, is_page, is_paged_string};
use redis::Request;

use super::compare::{Side as _, compare_sequence};
use super::local::Local;
use super::remote::Reference;
use super::templates::Templates;

/// The length of the longest string that stays in one record when it is edited.
const PLAIN_LEN_MAX: usize = 16_000;

impl Local {
    fn is_paged(&self, key: &str) -> bool {
        is_paged_string(&self.records[key.as_bytes()].0)
    }

    fn page_count(&self) -> usize {
        self.records.keys().filter(|name| is_page(name)).count()
    }

    fn set_long(&mut self, key: &str, len: usize) {
        self.say(&[b"SET", key.as_bytes(), &vec![b'a'; len]]);
    }

    fn raw(&mut self, line: &str) -> String {
        let args = line.split(' ').map(|word| word.as_bytes().into()).collect();
        self.reply_to(Request::read_forwarded(args, self.cx, &redis::Shared::default()).unwrap().0)
    }

    /// Checks that reading each paged string directly, without a command, gives the same value as
    /// `GET`. Returns the number of paged strings.
    fn check_paged_strings(&mut self) -> usize {
        let mut count = 0;
        for (name, (head, _)) in self.records.clone() {
            let Some(string) = PagedString::parse(&head) else { continue };
            let read_page = &mut |id: PagesId, numbers: &[u64]| {
                Some(self.records.get(&id.page(numbers[0]))?.0.clone())
            };
            let value = string.read(read_page).unwrap();
            let (database, key) = record_names::key_in(&name).unwrap();
            self.cx.database = database;
            assert_eq!(self.say(&[b"GET", key]).text, value);
            count += 1;
        }
        count
    }
}

#[test]
fn strings_in_tiny_pages_get_the_replies_of_redis_r91() {
    let Some(mut reference) = Reference::start() else { return };
    let templates = Templates::load();
    let mut paged_count = 0;
    for seed in super::seeds(18) {
        let turn = usize::try_from(seed).unwrap();
        let steps = templates.sequence(seed, Some(["bits", "strings"][turn % 2]));
        let mut local = Local::new([16, 64][turn / 6 % 2]);
        local.cx.chunk_len = [1, 3, 20][turn % 3];
        local.cx.plain_len_max = 4 * local.cx.chunk_len;
        local.cx.renewed_len_max = 0;
        let compared = compare_sequence(&steps, &mut local, &mut reference.remote);
        assert_eq!(compared.and_then(|()| local.check_pages()), Ok(()), "seed {seed}");
        paged_count += local.check_paged_strings();
    }
    assert!(paged_count > 0, "no string has had pages");
}

#[test]
fn a_string_moves_into_pages_when_an_edit_leaves_it_long_r91() {
    for (len, edit, is_paged) in [
        (PLAIN_LEN_MAX - 1, "APPEND k x", false),
        (PLAIN_LEN_MAX, "APPEND k x", true),
        (PLAIN_LEN_MAX, "SETBIT k 0 1", false),
        (PLAIN_LEN_MAX + 1, "SETBIT k 0 1", true),
        (1, "SETRANGE k 100000 x", true),
        (1, "BITFIELD k SET u8 800000 1", true),
        (100_000, "SETBIT k 0 0", false),
        (100_000, "BITFIELD k GET u8 0", false),
    ] {
        let mut local = Local::new(1024);
        local.say(&[b"SET", b"k", &vec![b'a'; len], b"PXAT", b"5000000000000"]);
        local.raw(edit);
        assert_eq!(local.is_paged("k"), is_paged, "{edit} in {len} bytes");
        assert!(local.records[&b"k"[..]].1.is_some(), "{edit} keeps the expiry");
    }
}

#[test]
fn a_new_deadline_moves_a_long_string_into_a_single_page_r91() {
    let append_and_expire =
        "EVAL redis.call('append',KEYS[1],'x')redis.call('expire',KEYS[1],9) 1 k";
    for (len, command, is_moved) in [
        (4096, "EXPIRE k 100", false),
        (4097, "EXPIRE k 100", true),
        (4097, "GETEX k PX 100000", true),
        (4097, "GETEX k", false),
        (4097, "EXPIRE k 100 NX", false),
        (4097, "PERSIST k", true),
        (4097, append_and_expire, false),
        (8 << 20, "EXPIRE k 100", true),
        ((8 << 20) + 1, "EXPIRE k 100", false),
    ] {
        let mut local = Local::new(1024);
        local.say(&[b"SET", b"k", &vec![b'a'; len], b"EX", b"1000"]);
        assert!(!local.raw(command).starts_with('-'), "{command}");
        let page = SinglePage::in_head(&local.records[&b"k"[..]].0);
        assert_eq!(page.is_some(), is_moved, "{command} of {len} bytes");
        assert_eq!(local.check_pages(), Ok(()));
    }
}

#[test]
fn commands_reply_the_same_for_a_single_page_and_never_change_that_page_r91() {
    for len in [5000, 20_000] {
        for line in [
            "GET k",
            "MGET k k",
            "STRLEN k",
            "GETRANGE k 4 9",
            "GETBIT k 9",
            "BITCOUNT k",
            "BITPOS k 0",
            "DUMP k",
            "TYPE k",
            "OBJECT ENCODING k",
            "MEMORY USAGE k",
            "TTL k",
            "LPUSH k x",
            "INCR k",
            "PFADD k x",
            "LCS k x LEN",
            "APPEND k x",
            "SETRANGE k 3 x",
            "SETBIT k 7 0",
            "BITFIELD k INCRBY u8 0 1",
            "BITOP NOT c k",
            "GETEX k PERSIST",
            "GETEX k EX 7",
            "GETEX k PXAT 1",
            "PERSIST k",
            "GETDEL k",
            "GETSET k x",
            "SET k x GET KEEPTTL",
            "SET k x IFEQ y",
            "COPY k c",
            "RENAME k c",
            "MOVE k 1",
        ] {
            let [plain, paged] = [false, true].map(|has_single_pages| {
                let mut local = Local { is_clock_stopped: true, ..Local::new(1024) };
                if !has_single_pages {
                    local.cx.renewed_len_max = u16::MAX;
                }
                // End the value with zeros: a tree of chunks omits the zeros at the end of a chunk,
                // but a single page stores them.
                local.say(&[b"SET", b"k", &[vec![b'a'; len], vec![0; 3]].concat()]);
                local.raw("EXPIRE k 200");
                assert_eq!(local.page_count(), 0, "a first deadline moves nothing");
                local.raw("EXPIRE k 100");
                let mut pages = local.records.clone();
                pages
                    .retain(|name, _| PagesId::in_name(name).is_some_and(|id| id.page(1) == *name));
                assert_eq!(pages.len(), usize::from(has_single_pages));

                let replies = [line, "GET k", "PTTL k", "GET c", "PTTL c"].map(|line| {
                    let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
                    format!("{:?}", local.say(&args))
                });
                assert!(pages.iter().all(|(name, page)| local.records[name] == *page), "{line}");
                assert_eq!(local.check_pages(), Ok(()), "{line}");
                local.check_paged_strings();
                replies
            });
            assert!(plain == paged, "{line} of {len} bytes");
        }
    }
}

#[test]
fn a_small_command_touches_little_of_a_string_of_any_size_r91() {
    for len in [20_000, 1_200_000, 16_000_000] {
        let mut local = Local::new(1024);
        local.set_long("k", len);
        local.raw("SETRANGE k 0 b");
        let middle = len / 8000 * 4000 - 1;
        let bit = 8 * middle;
        let field = |number| format!(" INCRBY u1 #{} 1", 8 * (len / 20 * number));
        let scattered: String = (0..20).map(field).collect();
        for command in [
            format!("SETBIT k {bit} 1"),
            format!("GETBIT k {bit}"),
            "APPEND k tail".to_owned(),
            format!("SETRANGE k {middle} across"),
            format!("GETRANGE k {middle} {}", middle + 9),
            format!("BITFIELD k INCRBY u16 {bit} 1 INCRBY u8 0 1 INCRBY u8 #{} 1", len - 1),
            format!("BITFIELD k{scattered}"),
            format!("BITFIELD_RO k GET u16 {bit} GET u8 0"),
            format!("BITCOUNT k {middle} {}", middle + 9),
            "STRLEN k".to_owned(),
            "EXPIRE k 1000".to_owned(),
            "TTL k".to_owned(),
            "TYPE k".to_owned(),
        ] {
            let word_count = command.split(' ').count();
            let script = "EVAL return(redis.call(unpack(ARGV))) 1 k";
            let multi = format!("transaction k * 1 k  {word_count}");
            for line in
                [command.clone(), format!("{script} {command}"), format!("{multi} {command}")]
            {
                let reply = local.raw(&line);
                let touched_len = local.costs.touched_len;
                let len_max = if word_count > 20 { 64 << 10 } else { 16_000 };
                assert!(
                    !reply.contains("ERR") && touched_len < len_max,
                    "{line}: {touched_len} {reply}"
                );
            }
        }
        assert_eq!(local.check_pages(), Ok(()));
        assert_eq!(local.check_paged_strings(), 1);
    }
}

#[test]
fn ranges_of_zeros_take_no_pages_r91() {
    let mut local = Local::new(1024);
    local.raw("SETBIT k 128000000 1");
    assert_eq!((local.raw("STRLEN k"), local.page_count()), (":16000001\r\n".to_owned(), 0));
    local.say(&[b"SETRANGE", b"k", b"5000", &vec![b'a'; 30_000]]);
    assert!(local.page_count() > 25);
    local.say(&[b"SETRANGE", b"k", b"0", &vec![0; 200_000]]);
    assert_eq!((local.raw("BITCOUNT k"), local.page_count()), (":1\r\n".to_owned(), 0));
}

#[test]
fn a_string_in_pages_cannot_be_made_to_begin_like_a_head_r51() {
    let mut local = Local::new(1024);
    let (first, rest) = PREFIX.split_at(5);
    for earlier in [&b"x"[..], &[b'x'; 100_000]] {
        local.say(&[b"SET", b"k", &[first, earlier].concat()]);
        for _ in 0..2 {
            let long = [rest, &[b'y'; PLAIN_LEN_MAX]].concat();
            let reply = local.say(&[b"SETRANGE", b"k", b"5", &long]);
            assert!(reply.text.starts_with(b"ERR this value begins with"), "{reply:?}");
            local.raw("SETRANGE k 200000 z");
        }
    }
}

#[test]
fn a_string_with_a_missing_page_is_an_error_and_can_be_replaced_r52() {
    for move_into_pages in ["APPEND k x", "EXPIRE k 1000"] {
        let mut local = Local::new(1024);
        local.set_long("k", 100_000);
        local.raw("EXPIRE k 2000");
        local.raw(move_into_pages);
        let head = local.records[&b"k"[..]].0.clone();
        local.records.remove(&PagesId::in_head(&head).unwrap().page(1));
        for command in
            ["GET k", "MGET k", "GETDEL k", "BITPOS k 0 1 -1 BIT", "SETRANGE k 1 x", "DUMP k"]
        {
            assert!(local.raw(command).starts_with("-ERR a page of this key"), "{command}");
            assert_eq!(local.costs.write_count, 0, "{command}");
        }
        assert_eq!(local.raw("SET k v KEEPTTL"), "+OK\r\n");
    }
}

#[test]
fn commands_for_whole_strings_reply_the_same_for_pages() {
    let mut sides = [false, true].map(|has_pages| {
        let mut local = Local { is_clock_stopped: true, ..Local::new(64) };
        if has_pages {
            local.cx.chunk_len = 1;
            local.cx.plain_len_max = 4 * local.cx.chunk_len;
        }
        for line in ["APPEND w1 00012", "APPEND w2 00003", "RPUSH l 1 2", "PFADD h a b c"] {
            local.raw(line);
        }
        local.raw("SETRANGE h 0 H");
        assert_eq!([local.is_paged("w1"), local.is_paged("h")], [has_pages; 2]);
        local
    });
    for line in [
        "SORT l BY w* GET w*",
        "DUMP w1",
        "MEMORY USAGE w1",
        "PFCOUNT h",
        "PFMERGE g h",
        "GET g",
        "PFADD h d",
        "GET h",
        "LPUSH w1 x",
        "GETEX w1 PX 500",
        "COPY w1 c",
        "PTTL c",
        "INCRBYFLOAT c 0.5",
        "MOVE w2 1",
    ] {
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let [plain, paged] = sides.each_mut().map(|side| format!("{:?}", side.say(&args)));
        assert_eq!(plain, paged, "{line}");
    }
}
