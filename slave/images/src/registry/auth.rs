//! Answers a registry's `WWW-Authenticate` challenge, with basic authentication or a token.

use std::io;

use base64::{Engine, prelude::BASE64_STANDARD};
use http_auth::{ChallengeParser, ChallengeRef};
use mesos_download::http::Failure;
use reqwest::{
    Method, StatusCode,
    blocking::RequestBuilder,
    header::{CONTENT_TYPE, HeaderMap, WWW_AUTHENTICATE},
};
use serde_json::Value;

use super::Registry;
use crate::credentials::IDENTITY_TOKEN_USER;

impl Registry<'_> {
    /// The value of `Authorization`, or `None` if no challenge can be answered.
    pub(super) fn answer(&self, headers: &HeaderMap) -> Result<Option<String>, Failure> {
        let values = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let challenges: Vec<_> = values.flat_map(|value| ChallengeParser::new(value).map_while(Result::ok)).collect();
        let offered = |scheme: &str| challenges.iter().find(|challenge| challenge.scheme.eq_ignore_ascii_case(scheme));
        if let Some(challenge) = offered("Bearer") {
            return Ok(Some(format!("Bearer {}", self.token(challenge)?)));
        }
        let login = self.request.login.as_ref().filter(|_| offered("Basic").is_some());
        Ok(login.map(|(user, password)| format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))))
    }

    fn token(&self, challenge: &ChallengeRef<'_>) -> Result<String, Failure> {
        let service = format!("the token service of the registry {}", self.host);
        let response = self.client.send(self.token_request(challenge)?, &format!("cannot reach {service}"))?;
        match response.status() {
            StatusCode::OK => {}
            // OAuth 2 refuses a grant with status 400.
            StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(self.denied()),
            _ => return Err(Failure::status(&service, &response)),
        }
        let reply: Value = serde_json::from_slice(&self.document(response)?).unwrap_or_default();
        let mut tokens = ["access_token", "token"].into_iter().filter_map(|field| reply[field].as_str());
        match tokens.find(|token| !token.is_empty()) {
            Some(token) => Ok(token.into()),
            None => Err(io::Error::other(format!("{service} sent no token")).into()),
        }
    }

    fn token_request(&self, challenge: &ChallengeRef<'_>) -> io::Result<RequestBuilder> {
        let parameter = |name: &str| {
            let found = challenge.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.to_unescaped())
        };
        let Some(realm) = parameter("realm") else {
            return Err(io::Error::other(format!("the registry {} asks for a token, but names no realm", self.host)));
        };
        let scope = parameter("scope").unwrap_or_else(|| format!("repository:{}:pull", self.repository));
        let service = parameter("service");
        let service = service.as_deref().map(|service| ("service", service));
        if let Some((_, token)) = self.request.login.as_ref().filter(|(user, _)| user == IDENTITY_TOKEN_USER) {
            let form = form_urlencoded::Serializer::new(String::new())
                .extend_pairs([("grant_type", "refresh_token"), ("refresh_token", token), ("client_id", "mesos")])
                .append_pair("scope", &scope)
                .extend_pairs(service)
                .finish();
            let request = self.client.request(Method::POST, &realm);
            return Ok(request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form));
        }
        let query: Vec<_> = scope.split(' ').map(|scope| ("scope", scope)).chain(service).collect();
        let request = self.client.request(Method::GET, &realm).query(&query);
        Ok(match &self.request.login {
            Some((user, password)) => request.basic_auth(user, Some(password)),
            None => request,
        })
    }
}
