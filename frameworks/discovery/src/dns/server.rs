//! Answers queries from the zone, and relays those for other domains.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use hickory_server::{
    Server,
    net::{runtime::Time, xfer::Protocol},
    proto::{
        op::{Edns, Header, HeaderCounts, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
        rr::{
            Name, RData, Record, RecordType,
            rdata::{CNAME, NS, SOA, SRV},
        },
    },
    server::{Request, RequestHandler, ResponseHandler, ResponseInfo},
    zone_handler::MessageResponseBuilder,
};
use libprocess::prelude::*;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::{Semaphore, watch},
};

use super::{
    Config,
    zone::{Data, Zone},
};
use crate::upstream::response_within;

const MAX_RELAYED: usize = 256;
/// Larger datagrams may be fragmented.
const MAX_UDP_BYTES: u16 = 1232;
/// This many SRV records with their addresses fit into one TCP message. Larger services get a random selection.
const MAX_ANSWERS: usize = 256;

const MAX_ALIASES: usize = 4;

/// The names that a server answers for. They are in lower case and end with a dot.
pub trait Source: Send + Sync {
    /// `None` until the names are known.
    fn serial(&self) -> Option<u32>;

    /// `None` if neither the name nor any below it exists.
    fn records(&self, name: &str) -> Option<Vec<Data>>;
}

impl Source for watch::Receiver<Option<Arc<Zone>>> {
    fn serial(&self) -> Option<u32> {
        Some(self.borrow().as_ref()?.serial)
    }

    fn records(&self, name: &str) -> Option<Vec<Data>> {
        Some(self.borrow().as_ref()?.names.get(name)?.iter().cloned().collect())
    }
}

pub(super) fn listen(
    handler: Handler,
    sockets: &(std::net::UdpSocket, std::net::TcpListener),
) -> Result<Server<Handler>, Exit> {
    let (udp, tcp) = (sockets.0.try_clone()?, sockets.1.try_clone()?);
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    let mut server = Server::new(handler);
    server.register_socket(UdpSocket::from_std(udp)?);
    server.register_listener(TcpListener::from_std(tcp)?, secs(5), 8);
    Ok(server)
}

/// Runs hickory's server. Its only message is the reason why that stopped.
pub(super) struct Listener;

impl Actor for Listener {
    type Args = (Handler, Arc<(std::net::UdpSocket, std::net::TcpListener)>);
    type Message = Exit;

    async fn start((handler, sockets): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut server = listen(handler, &sockets)?;
        ctx.pipe(async move { server.block_until_done().await }, |result| result.map_or_else(Exit::from, |()| Exit::Normal));
        Ok(Listener)
    }

    async fn handle(&mut self, why: Exit, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Err(why)
    }
}

#[derive(Clone)]
pub(super) struct Handler {
    node: Node,
    config: Arc<Config>,
    zone: Arc<dyn Source>,
    relays: Arc<Semaphore>,
}

#[async_trait::async_trait]
impl RequestHandler for Handler {
    async fn handle_request<R: ResponseHandler, T: Time>(&self, request: &Request, mut responder: R) -> ResponseInfo {
        let answer = self.answer(request).await.unwrap_or_else(|code| Message::error_msg(0, OpCode::Query, code));
        let mut metadata = Metadata::response_from_request(&request.metadata);
        metadata.response_code = answer.metadata.response_code;
        metadata.authoritative = answer.metadata.authoritative;
        metadata.truncation = answer.metadata.truncation;
        metadata.recursion_available = self.config.recurseon;
        let mut edns = Edns::new();
        edns.set_max_payload(request.max_payload().min(MAX_UDP_BYTES));
        let builder = MessageResponseBuilder::new(&request.queries, request.edns.as_ref().map(|_| &edns));
        let response = builder.build(metadata, &answer.answers, &answer.authorities, [], &answer.additionals);
        responder
            .send_response(response)
            .await
            .unwrap_or_else(|_| Header { metadata, counts: HeaderCounts::default() }.into())
    }
}

impl Handler {
    pub(super) fn new(node: Node, config: Arc<Config>, zone: Arc<dyn Source>) -> Handler {
        Handler { node, config, zone, relays: Arc::new(Semaphore::new(MAX_RELAYED)) }
    }

    async fn answer(&self, request: &Request) -> Result<Message, ResponseCode> {
        if request.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return Err(ResponseCode::BADVERS);
        }
        let query = request.request_info().map_err(|_| ResponseCode::FormErr)?.query.original();
        if request.metadata.op_code != OpCode::Query || matches!(query.query_type, RecordType::AXFR | RecordType::IXFR) {
            return Err(ResponseCode::NotImp);
        }
        let mut message = self.resolve(query, request.as_slice(), request).await?;
        // Stub resolvers do not follow an alias themselves. A relayed reply is complete.
        for _ in 0..MAX_ALIASES {
            let Some(RData::CNAME(target)) = message.answers.last().map(|record| &record.data) else { break };
            if !message.metadata.authoritative || query.query_type == RecordType::CNAME {
                break;
            }
            let query = Query::query(target.0.clone(), query.query_type);
            let mut next = Message::new(request.metadata.id, MessageType::Query, OpCode::Query);
            next.metadata.recursion_desired = true;
            next.add_query(query.clone());
            let encoded = next.to_vec().map_err(|_| ResponseCode::ServFail)?;
            let Ok(reply) = self.resolve(&query, &encoded, request).await else { break };
            message.metadata = reply.metadata;
            if reply.answers.is_empty() {
                break;
            }
            message.answers.extend(reply.answers);
        }
        Ok(message)
    }

    async fn resolve(&self, query: &Query, encoded: &[u8], request: &Request) -> Result<Message, ResponseCode> {
        let origin = name(&self.config.domain)?;
        if origin.zone_of(&query.name) { self.look_up(query, origin) } else { self.relay(encoded, request).await }
    }

    fn look_up(&self, query: &Query, origin: Name) -> Result<Message, ResponseCode> {
        let (config, key) = (&self.config, query.name.to_ascii().to_lowercase());
        let record = |name: &Name, data: RData| Record::from_rdata(name.clone(), config.ttl, data);
        let (primary, contact) = (name(&config.soamname)?, name(&config.soarname)?);
        let soa = SOA::new(
            primary.clone(),
            contact,
            self.zone.serial().ok_or(ResponseCode::ServFail)?,
            config.soarefresh,
            config.soaretry,
            config.soaexpire,
            config.soaminttl,
        );
        let records = self.zone.records(&key);
        let mut all = Vec::from_iter(records.iter().flatten());
        let random = self.node.random();
        all.sort_by_cached_key(|_| random.bits());
        let found = all.into_iter().filter_map(|data| match data {
            Data::Alias(target) => Some(RData::CNAME(CNAME(name(target).ok()?))),
            Data::Address(ip) => Some(RData::from(*ip)),
            Data::Service { target, port } => Some(RData::SRV(SRV::new(0, 1, *port, name(target).ok()?))),
        });
        let apex = if query.name == origin { vec![RData::SOA(soa.clone()), RData::NS(NS(primary))] } else { Vec::new() };
        let wanted = found.chain(apex).filter(|data| {
            query.query_type == RecordType::ANY || [query.query_type, RecordType::CNAME].contains(&data.record_type())
        });
        let mut message = Message::response(0, OpCode::Query);
        for data in wanted.take(MAX_ANSWERS) {
            if let RData::SRV(service) = &data
                && message.additionals.iter().all(|added| added.name != service.target)
            {
                for data in self.zone.records(&service.target.to_ascii()).unwrap_or_default() {
                    if let Data::Address(ip) = data {
                        message.additionals.push(record(&service.target, ip.into()));
                    }
                }
            }
            message.answers.push(record(&query.name, data));
        }
        message.authorities.extend(message.answers.is_empty().then(|| record(&origin, RData::SOA(soa))));
        message.metadata.authoritative = true;
        if records.is_none() {
            message.metadata.response_code = ResponseCode::NXDomain;
        }
        Ok(message)
    }

    async fn relay(&self, query: &[u8], request: &Request) -> Result<Message, ResponseCode> {
        if !self.config.externalon || self.config.resolvers.is_empty() {
            return Err(ResponseCode::Refused);
        }
        let _permit = self.relays.try_acquire().map_err(|_| ResponseCode::ServFail)?;
        for resolver in &self.config.resolvers {
            match response_within(&self.node, secs(self.config.timeout.max(1).into()), exchange(resolver.0, query, request))
                .await
            {
                Ok(mut answer) if answer.metadata.id == request.metadata.id => {
                    answer.metadata.authoritative = false;
                    return Ok(answer);
                }
                result => tracing::debug!(resolver = %resolver.0, ?result, "no usable answer"),
            }
        }
        Err(ResponseCode::ServFail)
    }
}

fn name(text: &str) -> Result<Name, ResponseCode> {
    Name::from_ascii(format!("{}.", text.trim_end_matches('.'))).map_err(|_| ResponseCode::ServFail)
}

/// Sends the query unchanged, over the protocol that the client chose.
async fn exchange(resolver: SocketAddr, query: &[u8], request: &Request) -> Result<Message, Exit> {
    let mut answer = vec![0; request.max_payload().into()];
    if request.protocol() == Protocol::Udp {
        let any: IpAddr = if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(resolver).await?;
        socket.send(query).await?;
        let length = socket.recv(&mut answer).await?;
        answer.truncate(length);
    } else {
        let mut stream = TcpStream::connect(resolver).await?;
        stream.write_all(&[&u16::try_from(query.len())?.to_be_bytes()[..], query].concat()).await?;
        answer.resize(stream.read_u16().await?.into(), 0);
        stream.read_exact(&mut answer).await?;
    }
    Ok(Message::from_vec(&answer)?)
}
