package shim;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.jose4j.jwk.EcJwkGenerator;
import org.jose4j.jwk.JsonWebKeySet;
import org.jose4j.jwk.PublicJsonWebKey;
import org.jose4j.jws.JsonWebSignature;
import org.jose4j.jwt.JwtClaims;
import org.jose4j.keys.EllipticCurves;
import org.jose4j.lang.JoseException;

/** Signs the OAuth tokens of the tests, because Milena rejects unsigned ones. */
public final class SignedTokens {
    /** The issuer, the audience and the key id. */
    private static final String NAME = "tests";
    private static final int LIFETIME_MINUTES = 60;

    private static PublicJsonWebKey key;

    /** Returns a token that the nodes accept for `subject`. */
    public static String issue(String subject) throws JoseException {
        JwtClaims claims = new JwtClaims();
        claims.setSubject(subject);
        claims.setIssuer(NAME);
        claims.setAudience(NAME);
        claims.setIssuedAtToNow();
        claims.setExpirationTimeMinutesInTheFuture(LIFETIME_MINUTES);
        JsonWebSignature token = new JsonWebSignature();
        token.setPayload(claims.toJson());
        token.setAlgorithmHeaderValue("ES256");
        token.setKeyIdHeaderValue(NAME);
        token.setKey(key().getPrivateKey());
        return token.getCompactSerialization();
    }

    /** If a node uses OAUTHBEARER, gives it the key set and a token of its own. */
    static void install(Properties settings) throws IOException {
        if (!"OAUTHBEARER".equals(settings.get("sasl.enabled.mechanisms"))) {
            return;
        }
        String prefix = "sasl.oauthbearer.";
        settings.put(prefix + "expected.issuer", NAME);
        settings.put(prefix + "expected.audience", NAME);
        try {
            settings.put(prefix + "jwks.endpoint.url", store(new JsonWebKeySet(key()).toJson()));
            String token = issue("oauthbearer-admin");
            settings.put(prefix + "token.endpoint.url", store(token));
        } catch (JoseException error) {
            throw new IOException(error);
        }
    }

    private static synchronized PublicJsonWebKey key() throws JoseException {
        if (key == null) {
            key = EcJwkGenerator.generateJwk(EllipticCurves.P256);
            key.setKeyId(NAME);
        }
        return key;
    }

    private static String store(String text) throws IOException {
        Path file = Files.createTempFile("oauth", null);
        return Files.writeString(file, text).toUri().toString();
    }
}
