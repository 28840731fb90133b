//! A stand-in for Active Directory: a relay that adds its bind names and its answer to "Who am I?"
//! to OpenLDAP.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};

const BIND: u8 = 0x60;
const UNBIND: u8 = 0x42;
const SEARCH_ENTRY: u8 = 0x64;
const EXTENDED: u8 = 0x77;
const EXTENDED_RESPONSE: u8 = 0x78;

/// Each `sAMAccountName` with its DN.
pub(super) type Accounts = &'static [(&'static str, &'static str)];

/// The URL of a relay to the server at `url`.
pub(super) fn start(url: &str, accounts: Accounts, answers_who_am_i: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = format!("ldap://{}", listener.local_addr().unwrap());
    let address = url.trim_start_matches("ldap://").to_owned();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&address) else {
                return;
            };
            std::thread::spawn(move || relay(client, server, accounts, answers_who_am_i));
        }
    });
    own
}

fn relay(
    mut client: TcpStream,
    mut server: TcpStream,
    accounts: Accounts,
    answers_who_am_i: bool,
) -> io::Result<()> {
    let mut bound = "";
    loop {
        let (id, operation, mut body) = read_message(&mut client)?;
        match operation {
            UNBIND => return Ok(()),
            EXTENDED => {
                let code = if answers_who_am_i { 0 } else { 2 };
                let mut result = vec![0x0A, 1, code, 0x04, 0, 0x04, 0];
                if answers_who_am_i {
                    result.extend(encode(0x8B, format!("u:CORP\\{bound}").as_bytes()));
                }
                write_message(&mut client, &id, EXTENDED_RESPONSE, &result)?;
                continue;
            }
            BIND => {
                let mut rest = body.as_slice();
                let version = read(&mut rest)?.1;
                let name = read(&mut rest)?.1;
                let name = String::from_utf8_lossy(&name).to_lowercase();
                let name = name
                    .trim_start_matches("corp\\")
                    .trim_end_matches("@corp.example");
                let account = accounts
                    .iter()
                    .find(|(own, _)| own.eq_ignore_ascii_case(name));
                let dn;
                (bound, dn) = account
                    .copied()
                    .unwrap_or(("", "cn=nobody,dc=example,dc=org"));
                body = [&encode(0x02, &version), &encode(0x04, dn.as_bytes()), rest].concat();
            }
            _ => {}
        }
        write_message(&mut server, &id, operation, &body)?;
        loop {
            let (id, operation, body) = read_message(&mut server)?;
            write_message(&mut client, &id, operation, &body)?;
            if operation != SEARCH_ENTRY {
                break;
            }
        }
    }
}

/// The id, the operation and its content.
fn read_message(stream: &mut TcpStream) -> io::Result<(Vec<u8>, u8, Vec<u8>)> {
    let (_, message) = read(stream)?;
    let mut rest = message.as_slice();
    let (_, id) = read(&mut rest)?;
    let (operation, body) = read(&mut rest)?;
    Ok((id, operation, body))
}

fn write_message(stream: &mut TcpStream, id: &[u8], operation: u8, body: &[u8]) -> io::Result<()> {
    let content = [encode(0x02, id), encode(operation, body)].concat();
    stream.write_all(&encode(0x30, &content))
}

/// The tag and the content of one value in BER.
fn read(source: &mut impl Read) -> io::Result<(u8, Vec<u8>)> {
    let mut take = |count| {
        let mut bytes = vec![0; count];
        source.read_exact(&mut bytes).map(|()| bytes)
    };
    let head = take(2)?;
    let length = match usize::from(head[1]) {
        short @ ..0x80 => short,
        long => take(long - 0x80)?
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte)),
    };
    Ok((head[0], take(length)?))
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    match length {
        [0, short @ ..0x80] => [&[tag, short], content].concat(),
        [high, low] => [&[tag, 0x82, high, low], content].concat(),
    }
}
