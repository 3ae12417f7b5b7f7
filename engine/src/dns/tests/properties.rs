//! What holds for all queries.

use proptest::prelude::*;

use super::*;

/// A service of `count` tasks whose name has `length` characters.
fn client_of_large_service(count: usize, length: usize) -> (Client, String) {
    let mut client = Client::new();
    let name = "x".repeat(length);
    for number in 0..count {
        let [a, b] = u16::try_from(number).unwrap().to_be_bytes();
        client.endpoints[0]
            .insert(format!("b{number}").into(), endpoint(&name, &format!("b{number}"), [10, 9, a, b], true));
    }
    (client, format!("tasks.{name}."))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// Replies contain as many addresses as fit, are not too long, and have the TC bit when addresses are missing.
    #[test]
    fn replies_fit_into_the_maximum_size(
        count in prop_oneof![0..40usize, 100..400usize, Just(6000)],
        length in prop_oneof![1..63usize, Just(63)],
        payload in prop::option::of(prop_oneof![Just(0u16), 512..4200u16, Just(u16::MAX)]),
        tcp in any::<bool>(),
        random in any::<u32>(),
    ) {
        let (client, name) = client_of_large_service(count, length);
        let mut message = query(&name, RecordType::A);
        if let Some(payload) = payload {
            message.set_edns(Edns::new()).edns.as_mut().unwrap().set_max_payload(payload);
        }
        let (transport, limit) = if tcp {
            (Transport::Tcp, 65_535)
        } else {
            (Transport::Udp, usize::from(payload.unwrap_or(512).clamp(512, 4096)))
        };
        let Decision::Reply(bytes) = decide(&message.to_vec().unwrap(), &client.lookup(), transport, random) else {
            // A service without tasks is unknown.
            prop_assert_eq!(count, 0);
            return Ok(());
        };
        prop_assert!(bytes.len() <= limit, "{} bytes, {limit} allowed", bytes.len());
        let reply = Message::from_vec(&bytes).unwrap();
        prop_assert_eq!(reply.edns.is_some(), payload.is_some());
        prop_assert!(reply.answers.len() == count || bytes.len() + 250 > limit, "{} of {count}", reply.answers.len());
        prop_assert_eq!(reply.metadata.truncation, reply.answers.len() < count && !tcp);
        let different: BTreeSet<String> = reply.answers.iter().map(|record| record.data.to_string()).collect();
        prop_assert_eq!(different.len(), reply.answers.len());
        prop_assert!(reply.answers.iter().all(|record| record.ttl == 0 && matches!(record.data, RData::A(_))));
    }

    /// No message causes a panic, and each reply has the id of its query.
    #[test]
    fn random_messages_cause_no_panic(mut bytes in prop::collection::vec(any::<u8>(), 0..80), damage in any::<(u8, u8)>()) {
        let client = Client::new();
        let mut good = query("tasks.web.", RecordType::A).to_vec().unwrap();
        let position = usize::from(damage.0) % good.len();
        good[position] = damage.1;
        for message in [std::mem::take(&mut bytes), good] {
            if let Decision::Reply(reply) = decide(&message, &client.lookup(), Transport::Udp, 1) {
                prop_assert_eq!(&reply[..2], &message[..2]);
                prop_assert!(Message::from_vec(&reply).is_ok());
            }
        }
    }

    /// The name that belongs to an address resolves to that address.
    #[test]
    fn reverse_names_resolve_to_their_address(host in 0..255u8, second in any::<bool>()) {
        let client = Client::new();
        let address = IpAddr::from([10, 0, 1 + u8::from(second), host]);
        if let ReverseName::Found(name) = client.lookup().reverse_name(address) {
            let found = client.lookup().addresses(&name.to_ascii_lowercase());
            prop_assert_eq!(found, Some(vec![address]), "{}", name);
        }
    }
}
